"""A faulty payment service with OpenTelemetry's instrumentation. It appends its spans to the file in the argument."""

import socket
import sys
from pathlib import Path

import uvicorn
from opentelemetry.instrumentation.asgi import OpenTelemetryMiddleware
from opentelemetry.sdk.trace import TracerProvider
from opentelemetry.sdk.trace.export import ConsoleSpanExporter, SimpleSpanProcessor

from tests.workloads.wallet import twice

with Path(sys.argv[1]).open("a", encoding="utf-8") as spans, socket.create_server(("127.0.0.1", 0)) as server:
    exporter = ConsoleSpanExporter(out=spans, formatter=lambda span: span.to_json(indent=None) + "\n")
    provider = TracerProvider()
    provider.add_span_processor(SimpleSpanProcessor(exporter))
    app = OpenTelemetryMiddleware(twice, tracer_provider=provider, exclude_spans=["receive", "send"])
    print(server.getsockname()[1], flush=True)  # noqa: T201 (the test reads it)
    uvicorn.Server(uvicorn.Config(app, log_level="error")).run(sockets=[server])
