# The program `rumormill` alone: static, without a shell, and as a user that is not root.
#
#   docker build -f Containerfile -t rumormill .     # or podman, or buildah
#
# `--build-context build=DIR` takes a program that is built already: DIR/out has `rumormill` and the
# directory `empty`.
FROM docker.io/library/rust:1-bookworm AS build
WORKDIR /src
COPY . .
RUN cargo rustc --locked --profile dist -p rumormill --bin rumormill -- -C target-feature=+crt-static -C strip=symbols \
    && mkdir -p /out/empty \
    && cp target/dist/rumormill /out/

FROM scratch
LABEL org.opencontainers.image.title="rumormill" org.opencontainers.image.licenses="MIT OR Apache-2.0"
COPY --from=build /out/rumormill /usr/local/bin/rumormill
# For the admin socket, and for --state-dir.
COPY --from=build --chown=65532:65532 /out/empty /tmp
COPY --from=build --chown=65532:65532 /out/empty /var/lib/rumormill
ENV PATH=/usr/local/bin
USER 65532:65532
EXPOSE 7946/tcp 7946/udp 7947/tcp
ENTRYPOINT ["rumormill"]
CMD ["--help"]
