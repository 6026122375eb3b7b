# vip-elector in a container, for a host that has a Consul agent. docs/install.md says how to run it.

FROM rust:1-bookworm AS build
WORKDIR /source
COPY . .
RUN cargo build --release --locked --package vip-elector

FROM debian:bookworm-slim
# ca-certificates is for a Consul with HTTPS whose certificate is from a public authority.
RUN apt-get update \
  && apt-get install --yes --no-install-recommends ca-certificates libssl3 \
  && rm -rf /var/lib/apt/lists/*
COPY --from=build /source/target/release/vip-elector /usr/bin/vip-elector
ENTRYPOINT ["vip-elector"]
