"""The harness's own TCP connections to servers: through tunnels, and through a proxy that disturbs them."""
