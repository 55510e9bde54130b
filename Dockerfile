# An image with nothing but rmq. It expects a static binary for each architecture, see docs/containers.md.
# Names, directories and user are those of Apache's image, so that it can take its place.
FROM scratch
ARG TARGETARCH=amd64
COPY packaging/image/root/ /
COPY --chown=3000:3000 packaging/image/home/ /home/rocketmq/
COPY target/image/${TARGETARCH}/rmq /bin/rmq
ENV PATH=/bin:/home/rocketmq/rocketmq/bin ROCKETMQ_HOME=/home/rocketmq/rocketmq
USER 3000:3000
WORKDIR /home/rocketmq/rocketmq/bin
EXPOSE 8080 8081 9876 10909 10911 10912
HEALTHCHECK --interval=5s --timeout=4s --start-period=10s CMD ["/bin/rmq", "ready", "--quiet"]
ENTRYPOINT ["/bin/rmq"]
CMD ["standalone"]
