# The images of rmq; docs/containers.md says how to build them. Both take the binary from target/image/ARCHITECTURE/.
# Names, directories and user are those of Apache's image, so that they can take its place.
ARG BASE=debian:13-slim

# The image without an operating system. It needs a static binary, which also serves as `sh`.
FROM scratch AS minimal
# The builder sets this argument. A default would override the builder's value.
ARG TARGETARCH
COPY packaging/image/root/ /
COPY --chown=3000:3000 packaging/image/home/ /home/rocketmq/
COPY --chown=3000:3000 src/commands/shims/conf/ /home/rocketmq/rocketmq/conf/
COPY target/image/${TARGETARCH}/rmq /bin/rmq
# The pattern makes the notices optional in a build for your own use. packaging/check requires them in a release.
COPY LICENSE target/image/${TARGETARCH}/notices* /usr/share/doc/rmq/notices/
ENV PATH=/bin:/home/rocketmq/rocketmq/bin ROCKETMQ_HOME=/home/rocketmq/rocketmq RMQ_LOG_DIR=/home/rocketmq/logs/rocketmqlogs
USER 3000:3000
WORKDIR /home/rocketmq/rocketmq/bin
VOLUME /home/rocketmq/store
EXPOSE 8080 8081 9876 10909 10911 10912
HEALTHCHECK --interval=5s --timeout=4s --start-period=10s CMD ["/bin/rmq", "ready", "--quiet"]
ENTRYPOINT ["/bin/rmq"]
CMD ["standalone"]

# The default image, with a shell and Debian's basic programs.
FROM ${BASE} AS debian
# Unlike dash, bash finds the script of `sh mqadmin` in PATH, and knows `echo -e`.
RUN ln -sf bash /bin/sh && groupadd --gid 3000 rocketmq && useradd --uid 3000 --gid 3000 --shell /bin/bash rocketmq
COPY --chown=3000:3000 packaging/image/home/ /home/rocketmq/
COPY --chown=3000:3000 src/commands/shims/conf/ /home/rocketmq/rocketmq/conf/
COPY packaging/image/entrypoint /usr/local/bin/
COPY --from=minimal /usr/share/doc/rmq/ /usr/share/doc/rmq/
COPY --from=minimal /bin/rmq /usr/bin/rmq
ENV PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/home/rocketmq/rocketmq/bin ROCKETMQ_HOME=/home/rocketmq/rocketmq RMQ_LOG_DIR=/home/rocketmq/logs/rocketmqlogs
USER 3000:3000
WORKDIR /home/rocketmq/rocketmq/bin
# `sh mqbroker` needs a script in place of the link to the binary.
RUN rm ./* && rmq shims . >/dev/null
VOLUME /home/rocketmq/store
EXPOSE 8080 8081 9876 10909 10911 10912
HEALTHCHECK --interval=5s --timeout=4s --start-period=10s CMD ["/bin/rmq", "ready", "--quiet"]
ENTRYPOINT ["/usr/local/bin/entrypoint"]
CMD ["standalone"]
