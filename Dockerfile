# Builds a container image of vip-elector, for a host that runs a Consul agent. See docs/install.md
# for how to run it.

FROM rust:1-bookworm AS build
WORKDIR /source
COPY . .
RUN cargo build --release --locked --package vip-elector

FROM debian:bookworm-slim
# ca-certificates is needed if Consul uses HTTPS with a certificate from a public CA.
RUN apt-get update \
  && apt-get install --yes --no-install-recommends ca-certificates libssl3 \
  && rm -rf /var/lib/apt/lists/*
COPY --from=build /source/target/release/vip-elector /usr/bin/vip-elector
ENTRYPOINT ["vip-elector"]
