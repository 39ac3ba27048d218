# Build in your copy of the example, whose go.mod has no replace directives. The platform is that of
# the server, not of your laptop: linux/amd64 if "uname -m" prints x86_64 there, or else linux/arm64.
#
#   docker buildx build --platform linux/amd64 -f deploy/Dockerfile -t dice .
#   docker run -d --name dice --restart always --stop-timeout 45 --memory 1g --env-file ~/dice.env \
#       -v dice:/data -p 127.0.0.1:8080:8080 -p 127.0.0.1:8081:8081 dice
#
# Docker restarts only a server that exits, so restart the container when /livez fails.

# Go compiles for the other processor, so nothing is emulated.
FROM --platform=$BUILDPLATFORM golang:1.27 AS build
WORKDIR /src
COPY go.mod go.sum ./
RUN go mod download
COPY . .
ARG TARGETOS TARGETARCH
RUN CGO_ENABLED=0 GOOS=$TARGETOS GOARCH=$TARGETARCH go build -buildvcs=false -o .image/server .
RUN mkdir .image/data

FROM scratch
COPY --from=build /etc/ssl/certs/ca-certificates.crt /etc/ssl/certs/ca-certificates.crt
COPY --from=build /src/.image/server /server
COPY --from=build --chown=65532:65532 /src/.image/data /data
USER 65532:65532
WORKDIR /data
VOLUME /data
ENV ADDR=:8080 PRIVATE_ADDR=:8081 TMPDIR=/data
EXPOSE 8080
# No shell is in between, so the server receives SIGTERM.
ENTRYPOINT ["/server"]
