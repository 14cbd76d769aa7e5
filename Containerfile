# The program `rumormill` and the C libraries that it needs: without a shell, and as a user that is not root.
#
#   docker build -f Containerfile -t rumormill .     # or podman, or buildah
#
# `--build-context build=DIR` takes a program that is built already: deploy/image-files.sh fills DIR.
FROM docker.io/library/rust:1.100.1-bookworm AS build
WORKDIR /src
COPY . .
RUN cargo build --locked --profile dist -p rumormill && deploy/image-files.sh target/dist/rumormill /

FROM scratch
LABEL org.opencontainers.image.title="rumormill" org.opencontainers.image.licenses="MIT OR Apache-2.0"
COPY --from=build /out/root /
# For --state-dir.
COPY --from=build --chown=65532:65532 /out/empty /var/lib/rumormill
ENV PATH=/usr/local/bin
# The output of a container is its log, so a node prints no payloads.
ENV RUMORMILL_NO_MESSAGES=1
USER 65532:65532
EXPOSE 7946/tcp 7946/udp 7947/tcp
ENTRYPOINT ["rumormill"]
CMD ["--help"]
