//! Everything that the servers, tools and scripts of Apache 4.9.7 and 5.5.1 read outside of their
//! configuration files. `tests/apache/run properties` compares the table with Apache's classes.

use super::Effect::{self, Honoured, Irrelevant, Key, PathsBelow, Percentage, SameKey};
use super::Program::{self, Broker, NameServer, Proxy, Tool};
use super::{Setting, Source};

const ALL: &[Program] = &[Broker, NameServer, Proxy, Tool];
const SERVERS: &[Program] = &[Broker, NameServer, Proxy];

const fn property(names: &'static str, programs: &'static [Program], effect: Effect) -> Setting {
    Setting { source: Source::Property, names, programs, effect }
}

const fn variable(names: &'static str, programs: &'static [Program], effect: Effect) -> Setting {
    Setting { source: Source::Variable, names, programs, effect }
}

const fn warning(advice: &'static str) -> Effect {
    warning_unless("", advice)
}

const fn warning_unless(harmless: &'static str, advice: &'static str) -> Effect {
    Effect::Warning { harmless, advice }
}

const NO_ZONES: &str = "rmq has no routes by zone, so clients get the brokers of all zones; give each zone its own topics";
const SAME_HEADERS: &str =
    "Servers read both forms of a request header, and answer in the form of the request.";

/// The first row that matches applies.
#[rustfmt::skip]
pub static SETTINGS: &[Setting] = &[
    // Name servers
    property("rocketmq.namesrv.addr", &[Broker, Proxy], Key("namesrvAddr")),
    property("rocketmq.namesrv.addr", &[Tool], Honoured("Names the name servers, unless `-n` does.")),
    variable("NAMESRV_ADDR", &[Broker, Proxy, Tool], Honoured("Names the name servers, unless an option, a key or a property does.")),
    property("rocketmq.namesrv.domain", &[Broker], Key("rmqAddressServerDomain")),
    property("rocketmq.namesrv.domain.subgroup", &[Broker], Key("rmqAddressServerSubGroup")),
    property("rocketmq.namesrv.domain", &[Proxy], Key("namesrvDomain")),
    property("rocketmq.namesrv.domain.subgroup", &[Proxy], Key("namesrvDomainSubgroup")),
    property("rocketmq.namesrv.domain rocketmq.namesrv.domain.subgroup", &[Tool], Honoured("Names the address server, which is asked if nothing names the name servers.")),
    property("rocketmq.zone", ALL, warning(NO_ZONES)),
    property("rocketmq.zone.mode", ALL, warning_unless("false", NO_ZONES)),
    variable("ROCKETMQ_ZONE", ALL, warning(NO_ZONES)),
    variable("ROCKETMQ_ZONE_MODE", ALL, warning_unless("false", NO_ZONES)),

    // Files and folders
    property("user.home", &[Broker], PathsBelow(&[("storePathRootDir", "store")])),
    property("user.home", &[NameServer], PathsBelow(&[("kvConfigPath", "namesrv/kvConfig.json"), ("configStorePath", "namesrv/namesrv.properties")])),
    property("user.home", &[Proxy], Honoured("Has the folder `logs/rocketmqlogs`, as for the other servers.")),
    property("user.home", &[Tool], Irrelevant("Tools write no log, and get their account from `conf/tools.yml`.")),
    property("rocketmq.home.dir", &[Broker], Key("rocketmqHome")),
    property("rocketmq.home.dir", &[Proxy, Tool], Honoured("Replaces `ROCKETMQ_HOME`.")),
    property("rocketmq.home.dir", &[NameServer], Irrelevant("Apache finds the settings of its log there.")),
    variable("ROCKETMQ_HOME", ALL, Honoured("Has the folder `conf`, with the accounts of brokers and tools.")),
    property("RMQ_PROXY_HOME", &[Broker, Proxy], Honoured("Has `conf/rmq-proxy.json` and `conf/broker.conf` for `mqproxy`.")),
    variable("RMQ_PROXY_HOME", &[Broker, Proxy], Honoured("Like the property, which it overrides.")),
    property("com.rocketmq.proxy.configPath", &[Broker, Proxy], Honoured("Names the file of `mqproxy`, unless `-pc` does.")),
    property("rocketmq.acl.plain.file", &[Broker, Proxy], warning_unless("conf/plain_acl.yml", "rmq reads the accounts in conf/plain_acl.yml and conf/acl; move the file to conf/plain_acl.yml")),
    property("rocketmq.client.keyFile", &[Tool], warning("put the account into conf/tools.yml, or into RMQ_ACCESS_KEY and RMQ_SECRET_KEY")),
    property("rocketmq.client.localOffsetStoreDir", ALL, Irrelevant("No server or tool consumes by broadcast.")),
    property("java.io.tmpdir", &[Tool], warning("set TMPDIR for the files of static topics")),
    property("java.io.tmpdir", SERVERS, Irrelevant("Java unpacks native libraries there.")),

    // Disks
    property("rocketmq.broker.diskSpaceWarningLevelRatio", &[Broker], Percentage("diskSpaceWarningLevelRatio")),
    property("rocketmq.broker.diskSpaceCleanForciblyRatio", &[Broker], Percentage("diskSpaceCleanForciblyRatio")),
    property("dledger.disk.ratio.check", &[Broker], warning("set diskSpaceWarningLevelRatio, in percent")),
    property("dledger.disk.ratio.clean", &[Broker], warning("set diskSpaceCleanForciblyRatio, in percent")),
    property("rocketmq.broker.multiPathSplitter dLedger.multiPath.Splitter", &[Broker], warning_unless(",", "separate the folders in storePathCommitLog by commas")),

    // Time
    property("user.timezone", ALL, Honoured("Sets the time zone, also that of `deleteWhen`.")),
    variable("TZ", ALL, Honoured("Sets the time zone, as the system reads it. See [time zones](#time-zones).")),
    property("rocketmq.broker.rebalance.lockMaxLiveTime", &[Broker], warning_unless("60000", "the lock of a queue expires after 60 s; keep rocketmq.client.rebalance.lockMaxLiveTime of the consumers below that")),

    // TLS
    property("tls.enable tls.test.mode.enable tls.config.file tls.server.mode tls.server.need.client.auth tls.server.keyPath tls.server.keyPassword tls.server.certPath tls.server.authClient tls.server.trustCertPath tls.client.keyPath tls.client.keyPassword tls.client.certPath tls.client.authServer tls.client.trustCertPath", SERVERS, SameKey),
    property("tls.enable tls.client.authServer tls.client.trustCertPath", &[Tool], Honoured("Encrypts the connections, and says which servers are trusted.")),
    property("tls.test.mode.enable tls.client.certPath tls.client.keyPath tls.client.keyPassword", &[Tool], Honoured("The tool presents this certificate, unless tls.test.mode.enable is true.")),
    property("tls.config.file", &[Tool], Honoured("The keys in this file override the properties above, except tls.enable.")),
    property("tls.protocols tls.ciphers", ALL, warning("rmq always offers TLS 1.2 and 1.3, with forward secrecy and authenticated encryption; remove the property")),

    // Connections
    property("com.rocketmq.socks.proxy.config", &[Tool], Honoured("Like `socksProxyJson`, which it overrides.")),
    property("com.rocketmq.socks.proxy.config", &[Broker, Proxy], warning_unless("{}", "servers connect directly; run this one in the network of the cluster")),
    variable("socksProxyJson", &[Tool], Honoured("Names a SOCKS5 proxy for each network. It replaces the proxy of the context.")),
    property("com.rocketmq.remoting.frameMaxLength", ALL, warning_unless("16777216", "a request can have 16 MiB; limit messages with maxMessageSize, below that size")),
    property("com.rocketmq.remoting.client.connect.timeout", &[Tool], warning_unless("3000", "connecting can take 3 s; the other commands of rmq have --timeout")),
    property("com.rocketmq.remoting.client.connect.timeout", SERVERS, warning_unless("3000", "connecting can take 3 s, and servers repeat a failed attempt; remove the property")),
    property("com.rocketmq.sendMessageWithVIPChannel", ALL, Irrelevant("Both ports of a broker serve the same requests, and rmq uses the main one.")),
    property("rocketmq.serialize.type", ALL, Irrelevant(SAME_HEADERS)),
    variable("ROCKETMQ_SERIALIZE_TYPE", ALL, Irrelevant(SAME_HEADERS)),
    property("rocketmq.remoting.version", ALL, Irrelevant("Each program of Apache overwrites it at its start.")),
    property("org.apache.rocketmq.client.sendSmartMsg com.rocketmq.heartbeat.v2", ALL, Irrelevant("It chooses between two requests with the same effect.")),
    property("com.rocketmq.remoting.client.channel.maxIdleTimeSeconds com.rocketmq.remoting.client.closeSocketIfTimeout", ALL, Irrelevant("A closed connection is opened again for the next request.")),
    property("com.rocketmq.remoting.client.worker.size com.rocketmq.remoting.clientAsyncSemaphoreValue com.rocketmq.remoting.clientOnewaySemaphoreValue com.rocketmq.remoting.nettyPooledByteBufAllocatorEnable com.rocketmq.remoting.write.buffer.high.water.mark com.rocketmq.remoting.write.buffer.low.water.mark rocketmq.admin.threadpool.coresize", ALL, Irrelevant("It tunes the threads and buffers of Apache's code.")),
    property("com.rocketmq.remoting.socket.backlog com.rocketmq.remoting.socket.rcvbuf.size com.rocketmq.remoting.socket.sndbuf.size", ALL, Irrelevant("The operating system sizes the buffers of a socket, and limits its backlog.")),

    // Producers and consumers inside Apache's programs
    property("rocketmq.client.name", &[Tool], Irrelevant("Each process has a client id of its own.")),
    property("rocketmq.message.compressLevel rocketmq.message.compressType", &[Tool], Irrelevant("Consumers get the same body. Tools compress with zlib, which every client reads.")),
    property("com.rocketmq.read.body com.rocketmq.decompress.body", &[Tool], warning_unless("true", "tools always read and decompress bodies; `mqadmin printMsg -d false` leaves them out")),
    property("com.rocketmq.sendLatencyEnable com.rocketmq.startDetectorEnable", ALL, Irrelevant("It only chooses the broker of a message. A failed send is repeated on another broker.")),
    property("com.rocketmq.recall.default.trace.enable", ALL, Irrelevant("It applies to the producers of applications only.")),
    property("rocketmq.client.maxTimeConsumeContinuously rocketmq.client.pull.pullMaxIdleTime rocketmq.client.rebalance.lockInterval rocketmq.client.rebalance.lockMaxLiveTime rocketmq.client.rebalance.minInterval rocketmq.client.rebalance.waitInterval rocketmq.client.unlockDelayTimeMills", ALL, Irrelevant("It tunes the threads of Java's consumers. Applications keep their own value.")),

    // Logs
    property("rmq.logback.configurationFile logback.configurationFile brokerLogDir", SERVERS, warning("RMQ_LOG sets the level of the log, and RMQ_LOG_DIR its folder")),
    property("rmq.logback.configurationFile logback.configurationFile", &[Tool], Irrelevant("Tools write no log.")),
    property("rocketmq.log.root rocketmq.log.level rocketmq.log.file.maxIndex rocketmq.client.log.additive rocketmq.client.logAsyncQueueSize rocketmq.client.logFileMaxIndex rocketmq.client.logFileMaxSize rocketmq.client.logFileName rocketmq.client.logLevel rocketmq.client.logRoot rocketmq.client.logUseSlf4j rocketmq.logging.inner.encoding", ALL, Irrelevant("rmq writes no log of the Java client.")),

    // The JVM
    variable("JAVA_OPT JAVA_OPT_EXT JAVA_TOOL_OPTIONS JDK_JAVA_OPTIONS _JAVA_OPTIONS", ALL, Honoured("Has system properties. Its other options have no effect.")),
    variable("JAVA_HOME CLASSPATH GC_LOG_DIR", ALL, Irrelevant("No JVM runs.")),
    variable("RMQ_NUMA_NODE", &[Broker], warning("start the broker with `numactl --cpunodebind=N --membind=N`")),
    property("java.version os.arch os.name line.separator", ALL, Irrelevant("The JVM sets it.")),
];
