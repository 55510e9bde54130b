"""The texts of tables and chart, in English and Chinese."""

from .tools import NATS_VERSION, pom_version

SYSTEM_TITLES = {
    "rmq": ("rmq", "rmq"),
    "floor": ("floor", "基线"),
    "apache4": (f"Apache {pom_version('apache4')}",) * 2,
    "apache5": (f"Apache {pom_version('apache5')}",) * 2,
    "nats": (f"NATS JetStream {NATS_VERSION}",) * 2,
    "kafka": (f"Kafka {pom_version('kafka')}",) * 2,
}

CASE_TITLES = {
    "start": ("one empty node", "单个空节点"),
    "orders": ("send and consume 1 KiB with a tag and a key", "收发 1 KiB，带 Tag 和 Key"),
    "delayed": ("1 KiB, delayed by one second", "1 KiB，延迟 1 秒"),
    "transactions": ("1 KiB, in transactions", "1 KiB，事务消息"),
    "secured": ("Java remoting client, TLS and access control", "Java Remoting 客户端，TLS 与访问控制"),
    "sustained": ("ten minutes at half the highest rate", "以最高速率的一半持续十分钟"),
    "bench": ("`rmq bench produce`: 128 B, pipelined", "`rmq bench produce`：128 B，流水线发送"),
    "produce": ("`rmq produce`: 128 B, in batches", "`rmq produce`：128 B，批量发送"),
    "produce-delay": ("the same with `--delay 2h`", "同上，带 `--delay 2h`"),
    "send128": ("send 128 B, pipelined: 4 connections × 64", "流水线发送 128 B，4 个连接 × 64 并发"),
    "rtt": ("send 128 B, one at a time", "发送 128 B，逐条发送"),
    "send1k": ("send 1 KiB, pipelined: 4 connections × 64", "流水线发送 1 KiB，4 个连接 × 64 并发"),
    "send4k": ("send 4 KiB, pipelined: 4 connections × 64", "流水线发送 4 KiB，4 个连接 × 64 并发"),
    "batch32": ("send 128 B in batches of 32", "发送 128 B，每批 32 条"),
    "conns256": ("send 128 B, 256 connections × 1 in flight", "发送 128 B，256 个连接各自逐条发送"),
    "pull": ("pull 128 B, 32 messages per request", "拉取 128 B，每次 32 条"),
    "syncflush": ("send 1 KiB with `SYNC_FLUSH`, 64 connections", "同步刷盘，发送 1 KiB，64 个连接"),
    "latency": ("5,000 messages a second to one consumer", "每秒 5,000 条，投递给一个消费者"),
    "groups1000": ("10 messages a second to each of 1,000 groups", "每秒 10 条，投递给 1,000 个消费组"),
    "consumers1000": ("500 messages a second to a group of 1,000 gRPC consumers", "每秒 500 条，投递给同组的 1,000 个 gRPC 消费者"),
    "grpc-send": ("gRPC: send 128 B, 4 connections × 16 in flight", "gRPC 发送 128 B，4 个连接 × 16 并发"),
    "grpc-receive": ("gRPC: receive and acknowledge 128 B", "gRPC 接收并确认 128 B"),
    "java4": (f"Java remoting client {pom_version('apache4')}", f"Java Remoting 客户端 {pom_version('apache4')}"),
    "java5": (f"Java gRPC SDK {pom_version('sdk')}",) * 2,
    "three-send128": ("three replicas: send 128 B, 4 × 64 in flight", "三副本：发送 128 B，4 个连接 × 64 并发"),
    "three-rtt": ("three replicas: send 128 B, one at a time", "三副本：发送 128 B，逐条发送"),
    "pair-rtt": ("`SYNC_MASTER`: send 128 B, one at a time", "`SYNC_MASTER`：发送 128 B，逐条发送"),
    "old-reader": ("single sends beside a reader of old messages", "逐条发送，同时读取历史消息"),
    "topics20k": ("send to 20,000 topics", "同时写入 2 万个 Topic"),
    "start100k": ("100,000 topics, after a clean stop", "10 万个 Topic，正常停止后启动"),
}

WORDS = {
    "run": (
        "Machine: {machine}. Date: {date}. Rounds: {rounds}.",
        "机器：{machine}。日期：{date}。轮数：{rounds}。",
    ),
    "case": ("case", "场景"),
    "figure": ("figure", "指标"),
    "rate": ("messages per second", "每秒消息数"),
    "cpu_us": ("CPU time per message, µs", "每条消息的 CPU 时间（微秒）"),
    "rejected": ("rejected sends", "被拒绝的发送"),
    "p50_us": ("p50, µs", "p50（微秒）"),
    "p99_us": ("p99, µs", "p99（微秒）"),
    "p999_us": ("p99.9, µs", "p99.9（微秒）"),
    "start_secs": ("start, seconds", "启动时间（秒）"),
    "idle_mib": ("idle anonymous memory, MiB", "空闲时的匿名内存（MiB）"),
    "idle_cpu_ms": ("idle CPU time, ms per second", "空闲时的 CPU 时间（毫秒/秒）"),
    "cpu_against_one_topic": ("CPU time against one topic", "CPU 时间与单个 Topic 之比"),
    "p99_alone_us": ("p99 without the reader, µs", "不读取时的 p99（微秒）"),
    "p99_against_alone": ("p99 against that without the reader", "p99 与不读取时之比"),
    "other threads": ("other threads", "其他线程"),
    "chart explained": ("µs: CPU time of the broker for each message", "µs：Broker 处理每条消息的 CPU 时间"),
    "not steady": ("† the JVM was not yet steady", "† JVM 尚未稳定"),
}
