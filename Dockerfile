# The image for runs on Kubernetes (docs/kubernetes.md): the Job, and the helpers that apply its faults.
FROM python:3.15-slim AS wheel
COPY . /source
RUN QUORUMQUAKE_WHEEL="linux-$(uname -m)" pip wheel --no-deps --wheel-dir /wheel /source

FROM python:3.15-slim
RUN apt-get update \
    && apt-get install --yes --no-install-recommends iptables \
    && rm -rf /var/lib/apt/lists/*
COPY --from=wheel /wheel /wheel
COPY requirements/pinned.txt /wheel/
RUN pip install --no-cache-dir --constraint /wheel/pinned.txt "$(echo /wheel/*.whl)[k8s]"
USER 65534
ENTRYPOINT ["quorumquake"]
