# The image of quorumquake's helper containers. It contains nothing of quorumquake.
FROM debian:bookworm-slim
RUN apt-get update \
    && apt-get install --yes --no-install-recommends curl iproute2 iptables python3 \
    && rm -rf /var/lib/apt/lists/*
