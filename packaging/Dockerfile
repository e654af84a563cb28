# An image with kingbus alone, for an unprivileged user and a read-only root. /data is the data directory.
#
#	docker build -f packaging/Dockerfile -t kingbus .
#
# `make image` builds the same without Docker: packaging/image reads the last stage, and takes /src
# for the root of the repository.
FROM golang:1.27 AS build
WORKDIR /src
COPY . .
ENV GOFLAGS=-buildvcs=false
RUN make build licenses

FROM scratch
COPY --from=build /etc/ssl/certs/ca-certificates.crt /etc/ssl/certs/ca-certificates.crt
COPY --from=build /src/bin/kingbus /kingbus
COPY --from=build /src/LICENSE /licenses/LICENSE
COPY --from=build /src/bin/LICENSES-THIRD-PARTY /licenses/LICENSES-THIRD-PARTY
# An empty directory. A new volume gets its owner.
COPY --from=build --chown=65532:65532 /src/bin/data /data
USER 65532:65532
VOLUME /data
EXPOSE 3307 8307 8407
ENV PATH=/ KINGBUS_DATA_DIR=/data KINGBUS_MYSQL_LISTEN=0.0.0.0:3307 KINGBUS_LOG_FORMAT=json
STOPSIGNAL SIGTERM
HEALTHCHECK --interval=10s --timeout=5s --start-period=1m CMD ["/kingbus", "health"]
ENTRYPOINT ["/kingbus"]
CMD ["serve"]
