//! Defines the configuration keys of a broker, and the typed configuration made from them.
//!
//! `util/config_keys/` explains the rows of the table. The keys and defaults are the same as in Apache's
//! broker (`config.md` 6.2 to 6.5), except where the description says otherwise.

use std::net::{IpAddr, Ipv4Addr};
use std::path::{Path, PathBuf};
use std::time::Duration;

use super::{BrokerRole, EarlyDeletion, FlushDiskType, HourList};
use rmq_protocol::delay_level::DEFAULT_DELAY_LEVELS;
use rmq_remoting::exporter::Exporter;
use rmq_remoting::tls::TlsSettings;
use rmq_util::addresses::AddressList;
use rmq_util::addresses::advertised::Advertised;
use rmq_util::config_keys;
use rmq_util::config_keys::values::{Defaulted, Secret};
use rmq_util::monitor::ConfiguredLabels;
use rmq_util::platform;

config_keys! {
    /// The configuration of a broker, with one field per key.
    pub struct BrokerConfig with tls: TlsSettings;

    // Identity and addresses
    "brokerClusterName" broker_cluster_name: String = "DefaultCluster".to_owned(), None, Start, "Cluster this broker belongs to.";
    "brokerName" broker_name: String = host_name(), None, Start, "Name shared by a master and its slaves.";
    "brokerId" broker_id: i64 = 0, None, Start, "0 for a master, above 0 for a slave.";
    "brokerRole" broker_role: BrokerRole = BrokerRole::AsyncMaster, None, Start, "ASYNC_MASTER, SYNC_MASTER or SLAVE.";
    "brokerIP1" broker_ip1: String = local_address(), None, Start, "Address clients are told, and stored with every message.";
    "brokerIP2" broker_ip2: String = local_address(), None, Start, "Address slaves are told.";
    "advertise" advertise: Option<Advertised> = None, None, Live, "Addresses for certain clients: NETWORK=HOST:PORT, :PORT=HOST:PORT for clients of this port of the name server, or HOST:PORT for all others, separated by `;` (rmq only).";
    "listenPort" listen_port: i32 = 10911, Port, Start, "Main port; the second port for clients is this minus 2, replication this plus 1.";
    "bindAddress" bind_address: String = "::".to_owned(), None, Start, "Local address to listen on; `::` means all IPv4 and IPv6 addresses (rmq only).";
    "grpcServerPort" grpc_server_port: u16 = 0, Port, Start, "A further port for gRPC clients, as of Apache's proxy; 0 for none. `mqbroker --enable-proxy` makes it 8081.";
    "optionalGrpcPort" optional_grpc_port: u16 = 0, Port, Start, "A further port for gRPC clients, which the broker opens if it is free; 0 for none (rmq only).";
    "remotingListenPort" remoting_listen_port: u16 = 0, Port, Start, "A port on which a proxy serves remoting clients; 0 for none. `mqbroker --enable-proxy` makes it 8080.";
    "remotingAccessAddr" remoting_access_addr: Option<String> = None, None, Start, "HOST or HOST:PORT in the routes for clients of that port. Default: the address at which the client has arrived.";
    "haListenPort" ha_listen_port: i32 = 10912, Port, Start, "Port on which a master serves its slaves, or a broker in controller mode the other members. Unless it is set, listenPort + 1.";
    "namesrvAddr" namesrv_addr: Option<String> = env("NAMESRV_ADDR"), None, Live, "Name servers, separated by `;`.";
    "fetchNameSrvAddrByDnsLookup" fetch_name_srv_addr_by_dns_lookup: bool = false, None, Start, "Register at every address of each name in namesrvAddr. With TLS, the certificates must have these addresses (a key of Apache 5).";
    "fetchNamesrvAddrByAddressServer" fetch_namesrv_addr_by_address_server: bool = false, None, Live, "Ask an address server for the name servers.";
    "rmqAddressServerDomain" rmq_address_server_domain: Option<String> = None, None, Live, "Domain of the address server.";
    "rmqAddressServerSubGroup" rmq_address_server_sub_group: Option<String> = None, None, Live, "Sub group asked of the address server.";
    "rocketmqHome" rocketmq_home: Option<String> = env("ROCKETMQ_HOME"), None, Start, "Directory with conf/ (access control files).";
    "drainSeconds" drain_seconds: i32 = 0, Seconds, Live, "Time that a master lets producers leave before it stops, if another broker takes their messages. They need up to 30 s (rmq only).";
    "brokerPermission" broker_permission: i32 = 6, Bits, Live, "Permission of the whole broker: 4 read, 2 write.";
    "regionId" region_id: String = "DefaultRegion".to_owned(), None, Live, "Region, sent as MSG_REGION with every send answer.";
    "monitorEnable" monitor_enable: bool = true, None, Live, "Serve /metrics on listenPort, with ACL 2.0 only to users; /healthz and /readyz are always served (rmq only).";
    "metricsExporterType" metrics_exporter_type: Exporter = Exporter::Disabled, None, Start, "PROM also serves /metrics on a port of its own (a key of Apache 5).";
    "metricsPromExporterPort" metrics_prom_exporter_port: u16 = 5557, Port, Start, "That port.";
    "metricsPromExporterHost" metrics_prom_exporter_host: Option<IpAddr> = None, None, Start, "The local address of that port. Default: bindAddress.";
    "metricsLabel" metrics_label: Option<ConfiguredLabels> = None, None, Live, "Labels of all figures, such as region:north,tier:gold (a key of Apache 5).";
    "configBlackList" config_black_list: Option<String> = None, None, Start, "Keys that may not be changed while running, separated by `;`.";
    // Registration with the name servers
    "registerNameServerPeriod" register_name_server_period: i32 = 30000, Milliseconds, Start, "Between registrations, kept within 10000 and 60000.";
    "registerBrokerTimeoutMills" register_broker_timeout_mills: i32 = 6000, Milliseconds, Live, "Patience with one registration.";
    "forceRegister" force_register: bool = true, None, Live, "Register every time, not only after a change.";
    "compressedRegister" compressed_register: bool = false, None, Live, "Compress the registration.";
    // Topics and groups
    "autoCreateTopicEnable" auto_create_topic_enable: bool = true, None, Live, "A send to an unknown topic creates it.";
    "defaultTopicQueueNums" default_topic_queue_nums: i32 = 8, Count, Start, "Most queues an automatically created topic gets.";
    "clusterTopicEnable" cluster_topic_enable: bool = true, None, Start, "The topic named like the cluster can be read and written.";
    "brokerTopicEnable" broker_topic_enable: bool = true, None, Start, "The topic named like the broker can be read and written.";
    "autoCreateSubscriptionGroup" auto_create_subscription_group: bool = true, None, Live, "An unknown consumer group is created when it is first seen.";
    "autoJoinCluster" auto_join_cluster: bool = false, None, Start, "A broker with a new store gets the topics, groups and rights of the other masters before it takes messages (rmq only).";
    "traceTopicEnable" trace_topic_enable: bool = false, None, Start, "Create the trace topic at start.";
    "msgTraceTopicName" msg_trace_topic_name: String = "RMQ_SYS_TRACE_TOPIC".to_owned(), None, Start, "Name of the trace topic.";
    "traceOn" trace_on: bool = true, None, Live, "Let clients write traces. If it is off, responses and new messages get TRACE_ON=false.";
    "autoDeleteUnusedStats" auto_delete_unused_stats: bool = true, None, Live, "Drop the statistics of deleted topics and groups (Apache: false).";
    "enableDetailStat" enable_detail_stat: bool = true, None, Never, "Keep statistics for each topic and group.";
    // Consumers
    "longPollingEnable" long_polling_enable: bool = true, None, Live, "Hold a pull until a message comes or its time is up.";
    "shortPollingTimeMills" short_polling_time_mills: i64 = 1000, Milliseconds, Live, "How long a pull is held when long polling is off.";
    "gatherMessagesMillis" gather_messages_millis: u64 = 1, Milliseconds, Live, "Pause of a waiting consumer that keeps finding only a few messages in a busy queue, so that it gets more at once. At most 100; 0 for none (rmq only).";
    "notifyConsumerIdsChangedEnable" notify_consumer_ids_changed_enable: bool = true, None, Live, "Tell a group's members when one comes or goes.";
    "slaveReadEnable" slave_read_enable: bool = false, None, Live, "Send consumers that are far behind to a slave.";
    "disableConsumeIfConsumerReadSlowly" disable_consume_if_consumer_read_slowly: bool = false, None, Never, "Switch off a group that is too far behind.";
    "consumerFallbehindThreshold" consumer_fallbehind_threshold: i64 = 17_179_869_184, Bytes, Never, "How far behind is too far.";
    "flushConsumerOffsetInterval" flush_consumer_offset_interval: i32 = 5000, Milliseconds, Live, "Between saves of the consumer offsets.";
    "flushConsumerOffsetHistoryInterval" flush_consumer_offset_history_interval: i32 = 60000, Milliseconds, Never, "Between saves of the offset history (unused).";
    "priorityOrderAsc" priority_order_asc: bool = true, None, Live, "Messages with a higher priority number are delivered first (a key of Apache 5).";
    "enablePropertyFilter" enable_property_filter: bool = true, None, Live, "Let pulls filter by SQL92 expressions over message properties. POP and gRPC consumers always can.";
    "filterSupportRetry" filter_support_retry: bool = false, None, Live, "Apply a topic's filter to its retry topic too.";
    "enableCalcFilterBitMap" enable_calc_filter_bit_map: bool = false, None, Never, "Keep bit maps of filter results.";
    "expectConsumerNumUseFilter" expect_consumer_num_use_filter: i32 = 32, Count, Start, "Filtering groups a bit map is sized for.";
    "maxErrorRateOfBloomFilter" max_error_rate_of_bloom_filter: i32 = 20, Percent, Start, "Error rate a bit map is sized for.";
    "filterDataCleanTimeSpan" filter_data_clean_time_span: i64 = 86_400_000, Milliseconds, Live, "How long filters of departed groups are kept.";
    // Sending
    "enableTopicMessageTypeCheck" enable_topic_message_type_check: bool = true, None, Live, "gRPC clients can send only messages of the type of the topic (a key of Apache's proxy).";
    "rejectTransactionMessage" reject_transaction_message: bool = false, None, Live, "Refuse transactional messages.";
    "startAcceptSendRequestTimeStamp" start_accept_send_request_time_stamp: i64 = 0, Milliseconds, Live, "Refuse sends before this time.";
    "brokerFastFailureEnable" broker_fast_failure_enable: bool = true, None, Live, "Answer requests that waited too long that the broker is busy.";
    "waitTimeMillsInSendQueue" wait_time_mills_in_send_queue: i64 = 2500, Milliseconds, Live, "Longest wait of a send for the append thread, and of one whose topic is to be made (Apache: 200).";
    "waitTimeMillsInPullQueue" wait_time_mills_in_pull_queue: i64 = 5000, Milliseconds, Live, "Longest wait of a pull for a thread that may read files.";
    "waitTimeMillsInHeartbeatQueue" wait_time_mills_in_heartbeat_queue: i64 = 31000, Milliseconds, Live, "Longest wait of a heartbeat for a thread.";
    "waitTimeMillsInTransactionQueue" wait_time_mills_in_transaction_queue: i64 = 3000, Milliseconds, Live, "Longest wait of the end of a transaction, for a thread and for the append thread.";
    "storeReplyMessageEnable" store_reply_message_enable: bool = true, None, Live, "Store replies that are passed on to a requester.";
    "transactionTimeOut" transaction_time_out: i64 = 6000, Milliseconds, Live, "Age at which an undecided transaction is checked.";
    "transactionCheckMax" transaction_check_max: i32 = 15, Count, Live, "Checks before a transaction is given up.";
    "transactionCheckInterval" transaction_check_interval: i64 = 60000, Milliseconds, Live, "Between rounds of transaction checks.";
    "transactionMaxUnaskedHours" transaction_max_unasked_hours: i32 = 24, Hours, Start, "Age at which a transaction is given up if no producer is online to be asked (rmq only).";

    // gRPC clients
    "grpcClientConsumerMinLongPollingTimeoutMillis" grpc_client_consumer_min_long_polling_timeout_millis: u64 = 5000, Milliseconds, Live, "Shortest wait of a gRPC consumer (a key of Apache 5).";
    "grpcClientConsumerMaxLongPollingTimeoutMillis" grpc_client_consumer_max_long_polling_timeout_millis: u64 = 20_000, Milliseconds, Live, "Longest wait of a gRPC consumer, at most an hour (a key of Apache 5).";
    "grpcClientConsumerLongPollingBatchSize" grpc_client_consumer_long_polling_batch_size: i32 = 32, Count, Live, "Messages that a gRPC push consumer asks for at once (a key of Apache 5).";
    "minInvisibleTimeMillsForRecv" min_invisible_time_mills_for_recv: u64 = 10_000, Milliseconds, Live, "Shortest invisible time for gRPC consumers (a key of Apache 5).";
    "grpcClientProducerMaxAttempts" grpc_client_producer_max_attempts: i32 = 3, Count, Live, "Attempts of a gRPC producer (a key of Apache 5).";
    "grpcClientProducerBackoffInitialMillis" grpc_client_producer_backoff_initial_millis: i64 = 10, Milliseconds, Live, "First pause of a gRPC producer (a key of Apache 5).";
    "grpcClientProducerBackoffMaxMillis" grpc_client_producer_backoff_max_millis: i64 = 1000, Milliseconds, Live, "Longest pause of a gRPC producer (a key of Apache 5).";
    "grpcClientProducerBackoffMultiplier" grpc_client_producer_backoff_multiplier: i32 = 2, None, Live, "Factor between the pauses of a gRPC producer (a key of Apache 5).";
    "userPropertyMaxNum" user_property_max_num: u64 = 128, Count, Live, "Most properties in a message of a gRPC producer (a key of Apache 5).";
    "maxUserPropertySize" max_user_property_size: u64 = 16_384, Bytes, Live, "Most bytes in these properties (a key of Apache 5).";
    "maxMessageGroupSize" max_message_group_size: u64 = 64, Bytes, Live, "Names of message groups must be shorter; 0 for no limit (a key of Apache 5).";
    "enableMessageBodyEmptyCheck" enable_message_body_empty_check: bool = true, None, Live, "Refuse empty bodies from gRPC producers (a key of Apache 5).";
    // Access control
    "aclEnable" acl_enable: bool = false, None, Start, "Check signatures and permissions of the accounts in conf/plain_acl.yml.";
    "authenticationEnabled" authentication_enabled: Defaulted<bool> = Defaulted::to(false), None, Start, "ACL 2.0: check the signatures of users. Default: true with authorizationEnabled=true.";
    "authorizationEnabled" authorization_enabled: bool = false, None, Start, "ACL 2.0: check the policies of users.";
    "strictAuthorization" strict_authorization: Defaulted<bool> = Defaulted::to(false), None, Start, "With access control, lists of all topics, groups, offsets and settings need a right (rmq only). Default: true with authorizationEnabled=true.";
    "trustedBalancers" trusted_balancers: Option<AddressList> = None, None, Start, "Load balancers and consoles whose word about the address of a client counts, separated by `;` (rmq only).";
    "trustedNetworks" trusted_networks: Option<AddressList> = None, None, Start, "Networks that are served like the private ones, separated by `;` (rmq only).";
    "initAuthenticationUser" init_authentication_user: Option<Secret> = None, None, Start, "ACL 2.0: a super user that is created if it is missing, as JSON with username and password. Never shown.";
    "innerClientAuthenticationCredentials" inner_client_authentication_credentials: Option<Secret> = None, None, Start, "ACL 2.0: another such user, as JSON with accessKey and secretKey, with which brokers sign their requests. Never shown.";
    "authenticationWhitelist" authentication_whitelist: Option<String> = None, None, Start, "ACL 2.0: request codes and full names of gRPC requests that need no signature, separated by `,`.";
    "authorizationWhitelist" authorization_whitelist: Option<String> = None, None, Start, "ACL 2.0: those that need no right.";
    "migrateAuthFromV1Enabled" migrate_auth_from_v1_enabled: bool = false, None, Start, "ACL 2.0: create a user for each account in conf/plain_acl.yml that has none.";
    "authenticationMetadataProvider" authentication_metadata_provider: Option<String> = None, None, Start, "ACL 2.0: a class of Apache. With it, users can be managed while nothing is checked.";
    "authorizationMetadataProvider" authorization_metadata_provider: Option<String> = None, None, Start, "ACL 2.0: a class of Apache, with the same effect.";
    "authenticationProvider" authentication_provider: Option<String> = None, None, Start, "ACL 2.0: a class of Apache; a broker does not start with another one.";
    "authorizationProvider" authorization_provider: Option<String> = None, None, Start, "ACL 2.0: a class of Apache; a broker does not start with another one.";
    "authenticationStrategy" authentication_strategy: Option<String> = None, None, Start, "ACL 2.0: a class of Apache; with each of them, every request is checked.";
    "authorizationStrategy" authorization_strategy: Option<String> = None, None, Start, "ACL 2.0: a class of Apache; with each of them, every request is checked.";
    "userCacheMaxNum" user_cache_max_num: i32 = 1000, Count, Never, "A cache of ACL 2.0 (Apache only).";
    "userCacheExpiredSecond" user_cache_expired_second: i32 = 600, Seconds, Never, "A cache of ACL 2.0 (Apache only).";
    "userCacheRefreshSecond" user_cache_refresh_second: i32 = 60, Seconds, Never, "A cache of ACL 2.0 (Apache only).";
    "aclCacheMaxNum" acl_cache_max_num: i32 = 1000, Count, Never, "A cache of ACL 2.0 (Apache only).";
    "aclCacheExpiredSecond" acl_cache_expired_second: i32 = 600, Seconds, Never, "A cache of ACL 2.0 (Apache only).";
    "aclCacheRefreshSecond" acl_cache_refresh_second: i32 = 60, Seconds, Never, "A cache of ACL 2.0 (Apache only).";
    "statefulAuthenticationCacheMaxNum" stateful_authentication_cache_max_num: i32 = 10000, Count, Never, "A cache of ACL 2.0 (Apache only).";
    "statefulAuthenticationCacheExpiredSecond" stateful_authentication_cache_expired_second: i32 = 60, Seconds, Never, "A cache of ACL 2.0 (Apache only).";
    "statefulAuthorizationCacheMaxNum" stateful_authorization_cache_max_num: i32 = 10000, Count, Never, "A cache of ACL 2.0 (Apache only).";
    "statefulAuthorizationCacheExpiredSecond" stateful_authorization_cache_expired_second: i32 = 60, Seconds, Never, "A cache of ACL 2.0 (Apache only).";
    // Thread pools and queues
    "sendMessageThreadPoolNums" send_message_thread_pool_nums: i32 = cores().min(4), Count, Never, "Threads for sends (Apache only).";
    "putMessageFutureThreadPoolNums" put_message_future_thread_pool_nums: i32 = cores().min(4), Count, Never, "Threads that answer sends (Apache only).";
    "pullMessageThreadPoolNums" pull_message_thread_pool_nums: i32 = 16 + cores() * 2, Count, Never, "Threads for pulls (Apache only).";
    "processReplyMessageThreadPoolNums" process_reply_message_thread_pool_nums: i32 = 16 + cores() * 2, Count, Never, "Threads for replies (Apache only).";
    "queryMessageThreadPoolNums" query_message_thread_pool_nums: i32 = 8 + cores(), Count, Never, "Threads for queries (Apache only).";
    "adminBrokerThreadPoolNums" admin_broker_thread_pool_nums: i32 = 16, Count, Never, "Threads for administration (Apache only).";
    "clientManageThreadPoolNums" client_manage_thread_pool_nums: i32 = 32, Count, Never, "Threads for clients (Apache only).";
    "consumerManageThreadPoolNums" consumer_manage_thread_pool_nums: i32 = 32, Count, Never, "Threads for consumers (Apache only).";
    "heartbeatThreadPoolNums" heartbeat_thread_pool_nums: i32 = cores().min(32), Count, Never, "Threads for heartbeats (Apache only).";
    "endTransactionThreadPoolNums" end_transaction_thread_pool_nums: i32 = (8 + cores() * 2).max(cores().min(4) * 4), Count, Never, "Threads for ends of transactions (Apache only).";
    "sendThreadPoolQueueCapacity" send_thread_pool_queue_capacity: i32 = 10000, Count, Start, "Sends that may wait for the append thread; beyond that they are refused as busy.";
    "putThreadPoolQueueCapacity" put_thread_pool_queue_capacity: i32 = 10000, Count, Never, "Send answers that may wait (Apache only).";
    "pullThreadPoolQueueCapacity" pull_thread_pool_queue_capacity: i32 = 100_000, Count, Start, "Pulls that may wait for a thread that may read files.";
    "replyThreadPoolQueueCapacity" reply_thread_pool_queue_capacity: i32 = 10000, Count, Never, "Replies that may wait (Apache only).";
    "queryThreadPoolQueueCapacity" query_thread_pool_queue_capacity: i32 = 20000, Count, Start, "Queries that may wait for a thread.";
    "clientManagerThreadPoolQueueCapacity" client_manager_thread_pool_queue_capacity: i32 = 1_000_000, Count, Never, "Client requests that may wait (Apache only).";
    "consumerManagerThreadPoolQueueCapacity" consumer_manager_thread_pool_queue_capacity: i32 = 1_000_000, Count, Never, "Consumer requests that may wait (Apache only).";
    "heartbeatThreadPoolQueueCapacity" heartbeat_thread_pool_queue_capacity: i32 = 50000, Count, Start, "Heartbeats that may wait for a thread.";
    "endTransactionPoolQueueCapacity" end_transaction_pool_queue_capacity: i32 = 100_000, Count, Start, "Ends of transactions that may wait for a thread.";
    "filterServerNums" filter_server_nums: i32 = 0, Count, Never, "Filter servers (removed from Apache's broker).";
    "messageStorePlugIn" message_store_plug_in: String = String::new(), None, Never, "Store plug-ins (Apache only).";
    "highSpeedMode" high_speed_mode: bool = false, None, Never, "Unused by Apache too.";
    "commercialEnable" commercial_enable: bool = true, None, Never, "Unused by Apache too.";
    "commercialTimerCount" commercial_timer_count: i32 = 1, Count, Never, "Unused by Apache too.";
    "commercialTransCount" commercial_trans_count: i32 = 1, Count, Never, "Unused by Apache too.";
    "commercialBigCount" commercial_big_count: i32 = 1, Count, Never, "Unused by Apache too.";
    "commercialBaseCount" commercial_base_count: i32 = 1, Count, Never, "Unused by Apache too.";
    "transferMsgByHeap" transfer_msg_by_heap: bool = true, None, Never, "How pulled messages are copied (Apache only).";
    "maxDelayTime" max_delay_time: i32 = 40, Milliseconds, Never, "Unused by Apache too.";
    "isolateLogEnable" isolate_log_enable: bool = false, None, Never, "Log files for each broker of a container (Apache only).";
    // Network
    "serverChannelMaxIdleTimeSeconds" server_channel_max_idle_time_seconds: i32 = 120, Seconds, Start, "A client's connection is closed after so long without traffic; 0 keeps it open.";
    "serverWorkerThreads" server_worker_threads: i32 = 8, Count, Never, "Network threads (Apache only).";
    "serverCallbackExecutorThreads" server_callback_executor_threads: i32 = 0, Count, Never, "Network threads (Apache only).";
    "serverSelectorThreads" server_selector_threads: i32 = 3, Count, Never, "Network threads (Apache only).";
    "serverOnewaySemaphoreValue" server_oneway_semaphore_value: i32 = 256, Count, Never, "One-way requests under way (Apache only).";
    "serverAsyncSemaphoreValue" server_async_semaphore_value: i32 = 64, Count, Never, "Requests to clients under way (Apache only).";
    "serverSocketSndBufSize" server_socket_snd_buf_size: i32 = 0, Bytes, Never, "Send buffer, 0 leaves it to the system (Apache only).";
    "serverSocketRcvBufSize" server_socket_rcv_buf_size: i32 = 0, Bytes, Never, "Receive buffer, 0 leaves it to the system (Apache only).";
    "writeBufferHighWaterMark" write_buffer_high_water_mark: i32 = 0, Bytes, Never, "Netty's water mark (Apache only).";
    "writeBufferLowWaterMark" write_buffer_low_water_mark: i32 = 0, Bytes, Never, "Netty's water mark (Apache only).";
    "serverSocketBacklog" server_socket_backlog: i32 = 1024, Count, Never, "Connections the system may queue (Apache only).";
    "serverPooledByteBufAllocatorEnable" server_pooled_byte_buf_allocator_enable: bool = true, None, Never, "Netty's allocator (Apache only).";
    "useEpollNativeSelector" use_epoll_native_selector: bool = false, None, Never, "Netty's selector (Apache only).";
    "clientWorkerThreads" client_worker_threads: i32 = 4, Count, Never, "Network threads (Apache only).";
    "clientCallbackExecutorThreads" client_callback_executor_threads: i32 = cores(), Count, Never, "Network threads; tools read it as the number of cores.";
    "clientOnewaySemaphoreValue" client_oneway_semaphore_value: i32 = 65535, Count, Never, "One-way requests under way (Apache only).";
    "clientAsyncSemaphoreValue" client_async_semaphore_value: i32 = 65535, Count, Never, "Requests under way (Apache only).";
    "connectTimeoutMillis" connect_timeout_millis: i32 = 3000, Milliseconds, Never, "Patience with a connection attempt (Apache only).";
    "channelNotActiveInterval" channel_not_active_interval: i64 = 60000, Milliseconds, Never, "Netty's interval (Apache only).";
    "clientChannelMaxIdleTimeSeconds" client_channel_max_idle_time_seconds: i32 = 120, Seconds, Never, "Own connections are closed after so long without traffic (Apache only).";
    "clientSocketSndBufSize" client_socket_snd_buf_size: i32 = 0, Bytes, Never, "Send buffer (Apache only).";
    "clientSocketRcvBufSize" client_socket_rcv_buf_size: i32 = 0, Bytes, Never, "Receive buffer (Apache only).";
    "clientPooledByteBufAllocatorEnable" client_pooled_byte_buf_allocator_enable: bool = false, None, Never, "Netty's allocator (Apache only).";
    "clientCloseSocketIfTimeout" client_close_socket_if_timeout: bool = true, None, Never, "Close a connection whose answer is late (Apache only).";
    "useTLS" use_tls: bool = false, None, Start, "Use TLS towards name servers; true by itself with tls.enable or tls.server.mode=enforcing.";
    // The store: files
    "storePathRootDir" store_path_root_dir: String = default_store(), None, Start, "Directory of everything the broker keeps.";
    "storePathCommitLog" store_path_commit_log: Option<String> = None, None, Start, "Commit log; `commitlog` below the root when absent. New files go in turn to several paths, which `,` separates.";
    "storePathDLedgerCommitLog" store_path_dledger_commit_log: Option<String> = None, None, Never, "Replicated commit log.";
    "readOnlyCommitLogStorePaths" read_only_commit_log_store_paths: Option<String> = None, None, Start, "Further commit log directories that are only read.";
    "mappedFileSizeCommitLog" mapped_file_size_commit_log: i32 = 1_073_741_824, Bytes, Start, "Size of a commit log file.";
    "mappedFileSizeConsumeQueue" mapped_file_size_consume_queue: i32 = 6_000_000, Bytes, Start, "Size of a consume queue file, rounded up to whole entries.";
    "enableConsumeQueueExt" enable_consume_queue_ext: bool = false, None, Start, "Keep extended queue entries.";
    "mappedFileSizeConsumeQueueExt" mapped_file_size_consume_queue_ext: i32 = 50_331_648, Bytes, Start, "Size of an extended queue file.";
    "bitMapLengthConsumeQueueExt" bit_map_length_consume_queue_ext: i32 = 64, Bits, Never, "Length of the bit maps of filter results, which rmq does not keep.";
    "messageIndexEnable" message_index_enable: bool = true, None, Start, "Index messages by their keys.";
    "messageIndexSafe" message_index_safe: bool = false, None, Never, "Check index files against the checkpoint.";
    "maxHashSlotNum" max_hash_slot_num: i32 = 5_000_000, Count, Start, "Slots of an index file.";
    "maxIndexNum" max_index_num: i32 = 20_000_000, Count, Start, "Entries of an index file.";
    "maxMessageSize" max_message_size: i32 = 4_194_304, Bytes, Start, "Longest message body.";
    "messageDelayLevel" message_delay_level: String = DEFAULT_DELAY_LEVELS.to_owned(), None, Start, "Delays of the delay levels.";
    // The store: writing to disk
    "flushDiskType" flush_disk_type: FlushDiskType = FlushDiskType::SyncFlush, None, Start, "SYNC_FLUSH acknowledges a message when it is on disk, ASYNC_FLUSH before (Apache: ASYNC_FLUSH).";
    "syncFlushTimeout" sync_flush_timeout: i32 = 5000, Milliseconds, Live, "Patience of a send with SYNC_FLUSH.";
    "slaveTimeout" slave_timeout: i32 = 3000, Milliseconds, Live, "Patience of a send with SYNC_MASTER.";
    "flushIntervalCommitLog" flush_interval_commit_log: i32 = 500, Milliseconds, Live, "Between flushes of the commit log.";
    "commitIntervalCommitLog" commit_interval_commit_log: i32 = 200, Milliseconds, Never, "Between commits of the write buffer (Apache only).";
    "useReentrantLockWhenPutMessage" use_reentrant_lock_when_put_message: bool = true, None, Never, "Kind of the append lock (Apache only).";
    "flushCommitLogTimed" flush_commit_log_timed: bool = true, None, Never, "Flush by time, not by demand.";
    "flushIntervalConsumeQueue" flush_interval_consume_queue: i32 = 1000, Milliseconds, Never, "Between flushes of the consume queues.";
    "flushCommitLogLeastPages" flush_commit_log_least_pages: i32 = 0, Count, Live, "Least pages worth a flush (Apache: 4).";
    "commitCommitLogLeastPages" commit_commit_log_least_pages: i32 = 4, Count, Never, "Least pages worth a commit (Apache only).";
    "flushLeastPagesWhenWarmMapedFile" flush_least_pages_when_warm_maped_file: i32 = 4096, Count, Never, "Pages between flushes while warming (Apache only).";
    "flushConsumeQueueLeastPages" flush_consume_queue_least_pages: i32 = 2, Count, Never, "Least pages worth a flush.";
    "flushCommitLogThoroughInterval" flush_commit_log_thorough_interval: i32 = 10000, Milliseconds, Live, "Flush the commit log at least so often.";
    "commitCommitLogThoroughInterval" commit_commit_log_thorough_interval: i32 = 200, Milliseconds, Never, "Commit at least so often (Apache only).";
    "flushConsumeQueueThoroughInterval" flush_consume_queue_thorough_interval: i32 = 60000, Milliseconds, Live, "Flush the consume queues at least so often.";
    "flushDelayOffsetInterval" flush_delay_offset_interval: i64 = 10000, Milliseconds, Start, "Between saves of the progress of delayed messages.";
    "checkCRCOnRecover" check_crc_on_recover: bool = true, None, Start, "Check bodies when recovering.";
    "scrubBytesPerSecond" scrub_bytes_per_second: u64 = 8 << 20, Bytes, Live, "Rate at which the broker checks its store for damage; 0 stops the check (rmq only).";
    "scrubIntervalHours" scrub_interval_hours: u64 = 24, Hours, Live, "Pause between two checks of the whole store, at least one hour (rmq only).";
    "warmMapedFileEnable" warm_maped_file_enable: bool = false, None, Never, "Touch new files ahead (Apache only).";
    "transientStorePoolEnable" transient_store_pool_enable: bool = false, None, Never, "Write through a pool of buffers (Apache only).";
    "transientStorePoolSize" transient_store_pool_size: i32 = 5, Count, Never, "Buffers of that pool (Apache only).";
    "fastFailIfNoBufferInStorePool" fast_fail_if_no_buffer_in_store_pool: bool = false, None, Never, "Refuse when that pool is empty (Apache only).";
    "osPageCacheBusyTimeOutMills" os_page_cache_busy_time_out_mills: i64 = 2500, Milliseconds, Live, "An append that takes longer means: busy; sends are refused (Apache: 1000).";
    "debugLockEnable" debug_lock_enable: bool = false, None, Never, "Log long appends.";
    "duplicationEnable" duplication_enable: bool = false, None, Never, "Allow duplicates in the log (Apache only).";
    "isEnableBatchPush" enable_batch_push: bool = false, None, Never, "Replicate in batches (DLedger).";
    // The store: cleaning
    "deleteWhen" delete_when: HourList = HourList(vec![4]), Hours, Live, "Hours of the day at which expired files are deleted, separated by `;`. With `never`, only a full disk deletes them.";
    "fileReservedTime" file_reserved_time: Defaulted<i32> = Defaulted::to(72), Hours, Live, "How long files are kept.";
    "keepUnreadHours" keep_unread_hours: Option<i32> = None, Hours, Live, "How much longer files stay for the unread messages of active consumer groups, while the disk is below diskMaxUsedSpaceRatio. Default: 168, or 0 if fileReservedTime is set (rmq only).";
    "diskMaxUsedSpaceRatio" disk_max_used_space_ratio: i32 = 75, Percent, Live, "Disk use above which old files go at once.";
    "diskSpaceCleanForciblyRatio" disk_space_clean_forcibly_ratio: i32 = 85, Percent, Live, "Disk use above which files go before their time (a key of Apache 5; a system property in 4.9).";
    "diskSpaceWarningLevelRatio" disk_space_warning_level_ratio: i32 = 90, Percent, Live, "Disk use from which messages are refused (a key of Apache 5; a system property in 4.9).";
    "cleanFileForciblyEnable" clean_file_forcibly_enable: EarlyDeletion = EarlyDeletion::OnlyRead, None, Live, "Delete files early when the disk is nearly full: true, false, or onlyRead to spare unread messages (Apache: true).";
    "deleteUnreadWhenDiskFull" delete_unread_when_disk_full: bool = false, None, Live, "On a full disk, delete the unread messages that groups keep, instead of refusing sends (rmq only).";
    "diskSpaceEnoughBytes" disk_space_enough_bytes: u64 = 0, Bytes, Start, "Free space with which a disk does not count as full, unless one of the three disk ratios is lowered; 0 for none (rmq only).";
    "cleanResourceInterval" clean_resource_interval: i32 = 10000, Milliseconds, Live, "From one round of cleaning to the next.";
    "deleteCommitLogFilesInterval" delete_commit_log_files_interval: i32 = 100, Milliseconds, Live, "Pause between two deleted commit log files.";
    "deleteConsumeQueueFilesInterval" delete_consume_queue_files_interval: i32 = 100, Milliseconds, Live, "Pause between two deleted queue files.";
    "destroyMapedFileIntervalForcibly" destroy_maped_file_interval_forcibly: i32 = 120_000, Milliseconds, Live, "How long room that readers of a deleted file hold is waited for.";
    "redeleteHangedFileInterval" redelete_hanged_file_interval: i32 = 120_000, Milliseconds, Live, "Between reminders of readers that hold deleted files.";
    // The store: reading
    "maxTransferBytesOnMessageInMemory" max_transfer_bytes_on_message_in_memory: i32 = 262_144, Bytes, Live, "Bytes of a pull served from memory.";
    "maxTransferCountOnMessageInMemory" max_transfer_count_on_message_in_memory: i32 = 32, Count, Live, "Messages of a pull served from memory.";
    "maxTransferBytesOnMessageInDisk" max_transfer_bytes_on_message_in_disk: i32 = 65536, Bytes, Live, "Bytes of a pull served from disk.";
    "maxTransferCountOnMessageInDisk" max_transfer_count_on_message_in_disk: i32 = 8, Count, Live, "Messages of a pull served from disk.";
    "accessMessageInMemoryMaxRatio" access_message_in_memory_max_ratio: i32 = 40, Percent, Live, "Share of the memory that holds the newest messages. In a container, of its memory limit.";
    "defaultQueryMaxNum" default_query_max_num: i32 = 32, Count, Live, "Messages of a query by unique key.";
    "maxMsgsNumBatch" max_msgs_num_batch: i32 = 64, Count, Live, "Most messages of a query by key.";
    "diskFallRecorded" disk_fall_recorded: bool = true, None, Never, "Record how far reading falls behind.";
    "putMsgIndexHightWater" put_msg_index_hight_water: i32 = 600_000, Count, Never, "Index backlog that slows sends (Apache only).";
    // Replication
    "haSendHeartbeatInterval" ha_send_heartbeat_interval: i32 = 5000, Milliseconds, Start, "Between signs of life of a master.";
    "haHousekeepingInterval" ha_housekeeping_interval: i32 = 20000, Milliseconds, Start, "A replication connection is dropped after so long without traffic.";
    "haTransferBatchSize" ha_transfer_batch_size: i32 = 32768, Bytes, Live, "Most bytes of one transfer to a slave.";
    "haMasterAddress" ha_master_address: Option<String> = None, None, Start, "Address of the master, for a slave.";
    "haSlaveFallbehindMax" ha_slave_fallbehind_max: i32 = 268_435_456, Bytes, Live, "A slave further behind does not count.";
    "slaveAllowList" slave_allow_list: Option<AddressList> = None, None, Live, "Addresses of slaves that need no signature (rmq only). Default: all that are no strangers; with access control, those of globalWhiteRemoteAddresses; none if clients need certificates.";
    "offsetCheckInSlave" offset_check_in_slave: bool = false, None, Live, "A slave corrects offsets too.";
    "inSyncReplicas" copies_in_sync: Option<i32> = None, Count, Live, "Controller mode: 2 acts like minInSyncReplicas=2, unless allAckInSyncStateSet is true. A SYNC_MASTER always waits for one slave. A broker does not start with more than 2.";
    "totalReplicas" total_replicas: Option<i32> = None, Count, Start, "Controller mode: the number of brokers with this name that vote. Default: 2.";
    "minInSyncReplicas" min_in_sync_replicas: Option<i32> = None, Count, Live, "Controller mode: with 2, a master refuses sends while the other copy is away. A broker does not start with more than 2.";
    "enableDLegerCommitLog" enable_dleger_commit_log: bool = false, None, Start, "The broker belongs to a group with automatic failover.";
    "dLegerGroup" dleger_group: Option<String> = None, None, Never, "Group: its name in Apache; rmq uses brokerName.";
    "dLegerPeers" dleger_peers: Option<String> = None, None, Start, "Group: its members, such as n0-10.0.0.1:40911;n1-10.0.0.2:40911;n2-10.0.0.3:40911.";
    "dLegerSelfId" dleger_self_id: Option<String> = None, None, Start, "Group: the member that this broker is, such as n0.";
    "preferredLeaderId" preferred_leader_id: Option<String> = None, None, Live, "Group: the members that should lead if they are in sync, separated by `;`.";
    "groupHeartbeatMillis" group_heartbeat_millis: i32 = 70, Milliseconds, Start, "Group: time between heartbeats of the leader, kept within 10 and 5000. A frozen leader is replaced after 2.5 s, or after ten heartbeats if they take longer (rmq only).";
    "groupAddress" group_address: Option<String> = None, None, Start, "Group: HOST:PORT that clients get as the address of the master. It must lead to groupListenPort of any member (rmq only).";
    "groupListenPort" group_listen_port: i32 = 0, Port, Start, "Group: the port behind groupAddress; 0 without one (rmq only).";
    "groupDrainSeconds" group_drain_seconds: i32 = 35, Seconds, Live, "Group: longest time after its leadership for which a stopping member serves the clients that still use its own address (rmq only).";

    // Controller mode
    "enableControllerMode" enable_controller_mode: bool = false, None, Start, "The brokers of this name form a failover group with a controller as their witness (a key of Apache 5).";
    "controllerAddr" controller_addr: Option<String> = None, None, Live, "Controller mode: the controllers, separated by `;` (a key of Apache 5).";
    "fetchControllerAddrByDnsLookup" fetch_controller_addr_by_dns_lookup: bool = false, None, Live, "Controller mode: each name in controllerAddr stands for all of its addresses (a key of Apache 5).";
    "allAckInSyncStateSet" all_ack_in_sync_state_set: bool = false, None, Live, "Controller mode: inSyncReplicas does not count. With either value, a send waits for a second copy while one keeps up (a key of Apache 5).";
    "haMaxTimeSlaveNotCatchup" ha_max_time_slave_not_catchup: Option<u64> = None, Milliseconds, Live, "Controller mode: time for which sends wait for a silent or slow copy before the master goes on alone, at least 100. Without a value, one second (a key of Apache 5).";
    "asyncLearner" async_learner: bool = false, None, Start, "Controller mode: a new broker copies all messages, but never votes or leads (a key of Apache 5).";
    "brokerElectionPriority" broker_election_priority: i32 = i32::MAX, None, Start, "Controller mode: of two new brokers with equal stores, the one with the lower value leads first (a key of Apache 5).";
    "brokerHeartbeatInterval" broker_heartbeat_interval: u64 = 1000, Milliseconds, Live, "Controller mode: pause between two announcements to the controllers, kept within 100 and 1000 (a key of Apache 5).";
    "storePathEpochFile" store_path_epoch_file: Option<PathBuf> = None, None, Start, "Controller mode: the file in which Apache has kept its epochs. Default: epochFileCheckpoint in the store (a key of Apache 5).";
    "storePathBrokerIdentity" store_path_broker_identity: Option<PathBuf> = None, None, Start, "Controller mode: the file in which Apache has kept the id of the broker. Default: brokerIdentity in the store (a key of Apache 5).";
    // Delayed messages and light queues
    "enableScheduleMessageStats" enable_schedule_message_stats: bool = true, None, Never, "Count delayed messages.";
    "enableScheduleAsyncDeliver" enable_schedule_async_deliver: bool = false, None, Never, "Deliver delayed messages in parallel (Apache only).";
    "scheduleAsyncDeliverMaxPendingLimit" schedule_async_deliver_max_pending_limit: i32 = 2000, Count, Never, "Deliveries under way (Apache only).";
    "scheduleAsyncDeliverMaxResendNum2Blocked" schedule_async_deliver_max_resend_num_to_blocked: i32 = 3, Count, Never, "Attempts before a delivery blocks (Apache only).";
    "timerWheelEnable" timer_wheel_enable: bool = true, None, Live, "Deliver messages at any time that their producer sets (a key of Apache 5).";
    "timerMaxDelaySec" timer_max_delay_sec: Option<i32> = None, Seconds, Live, "Longest delay of a message. Without a value, and at most, a year (a key of Apache 5).";
    "timerPrecisionMs" timer_precision_ms: i32 = 1000, Milliseconds, Start, "Precision of the timers of Apache 5, for which a stopping master lists the waiting messages.";
    "mappedFileSizeTimerLog" mapped_file_size_timer_log: i32 = 104_857_600, Bytes, Start, "Size of the files of that list.";
    "enableLmq" enable_lmq: bool = false, None, Start, "With enableMultiDispatch: light queues for remoting clients. Lite topics need neither key.";
    "enableMultiDispatch" enable_multi_dispatch: bool = false, None, Start, "With enableLmq: a message also goes to the light queues that it lists.";
    "maxLmqConsumeQueueNum" max_lmq_consume_queue_num: i32 = 20000, Count, Live, "With enableLmqQuota: most light queues and lite topics.";
    "maxLiteTopicSize" max_lite_topic_size: u64 = 64, Bytes, Live, "Longest name of a lite topic (a key of Apache 5).";
    "maxLiteSubscriptionCount" max_lite_subscription_count: u64 = 100_000, Count, Live, "Most pairs of a client and a lite topic to which it has subscribed (a key of Apache 5).";
    "minLiteTTl" min_lite_ttl: u64 = 900_000, Milliseconds, Live, "No lite topic expires sooner after its last message, or after the start of the broker (a key of Apache 5).";
    "liteTtlCheckInterval" lite_ttl_check_interval: u64 = 120_000, Milliseconds, Live, "Pause between two searches for expired lite topics, at least 100 (a key of Apache 5).";
    "enableLmqQuota" enable_lmq_quota: bool = false, None, Live, "maxLmqConsumeQueueNum limits the light queues and lite topics, in place of maxLightQueues (a key of Apache 5).";
    "maxLightQueues" max_light_queues: u64 = 4_000_000, Count, Live, "Most light queues and lite topics of a broker. Each takes about 100 bytes of memory, and a lite topic as much for each group that has not read it (rmq only).";
}

impl BrokerConfig {
    /// Text of GET_BROKER_CONFIG (26): a line `key=value` for every key that has a value.
    pub fn to_text(&self) -> String {
        self.entries().map(|(key, value)| format!("{key}={value}\n")).collect()
    }

    /// `keepUnreadHours`, or its default. A retention that somebody has written is meant exactly.
    pub fn hours_for_unread(&self) -> i32 {
        let default = if self.file_reserved_time.is_written { 0 } else { 7 * 24 };
        self.keep_unread_hours.unwrap_or(default)
    }

    /// Whether one of the switches of ACL 2.0 is on.
    pub fn checks_users(&self) -> bool {
        self.authentication_enabled.value || self.authorization_enabled
    }

    /// Whether this broker is a slave.
    pub fn is_slave(&self) -> bool {
        self.broker_role == BrokerRole::Slave
    }

    /// The address with which the broker registers, and which clients use if `advertise` has no rule for
    /// them: `brokerIP1:listenPort`, or the address for all clients in `advertise`.
    pub fn broker_address(&self) -> String {
        let for_all = self.advertise.as_ref().and_then(Advertised::default_address);
        for_all.unwrap_or_else(|| format!("{}:{}", self.broker_ip1, self.listen_port))
    }

    /// `listenPort - 2`: the second port for clients (`remoting.md` 1.4).
    pub fn vip_port(&self) -> i32 {
        self.listen_port.saturating_sub(2)
    }

    /// `brokerIP2:haListenPort`: the address that slaves replicate from.
    pub fn ha_address(&self) -> String {
        format!("{}:{}", self.broker_ip2, self.ha_listen_port)
    }

    /// The directory of all files of the broker.
    pub fn root(&self) -> &Path {
        Path::new(&self.store_path_root_dir)
    }

    /// The directories of the commit log.
    pub fn commit_log_paths(&self) -> Vec<PathBuf> {
        let configured = paths(self.store_path_commit_log.as_deref());
        if configured.is_empty() { vec![self.root().join("commitlog")] } else { configured }
    }

    /// The directories of the commit log in which no new files are created.
    pub fn read_only_commit_log_paths(&self) -> Vec<PathBuf> {
        paths(self.read_only_commit_log_store_paths.as_deref())
    }

    /// The path of a file of the `config` directory.
    pub fn config_file(&self, name: &str) -> PathBuf {
        self.root().join("config").join(name)
    }

    /// The key that limits the number of light queues, and its value.
    pub(crate) fn light_queue_limit(&self) -> (&'static str, usize) {
        if self.enable_lmq_quota {
            ("maxLmqConsumeQueueNum", usize::try_from(self.max_lmq_consume_queue_num).unwrap_or(0))
        } else {
            ("maxLightQueues", usize::try_from(self.max_light_queues).unwrap_or(usize::MAX))
        }
    }

    /// The shortest and the longest time that a gRPC consumer waits for a message.
    pub(crate) fn polling_limits(&self) -> (Duration, Duration) {
        let longest = self.grpc_client_consumer_max_long_polling_timeout_millis.min(3_600_000);
        let shortest = self.grpc_client_consumer_min_long_polling_timeout_millis.min(longest);
        (Duration::from_millis(shortest), Duration::from_millis(longest))
    }
}

/// Splits a list of paths that are separated by `,`.
fn paths(list: Option<&str>) -> Vec<PathBuf> {
    let parts = list.unwrap_or_default().split(',').map(str::trim);
    parts.filter(|part| !part.is_empty()).map(PathBuf::from).collect()
}

fn env(name: &str) -> Option<String> {
    std::env::var(name).ok().filter(|value| !value.is_empty())
}

fn cores() -> i32 {
    std::thread::available_parallelism().ok().and_then(|n| i32::try_from(n.get()).ok()).unwrap_or(1)
}

fn host_name() -> String {
    let name = platform::host_name();
    name.filter(|name| !name.is_empty()).unwrap_or_else(|| "DEFAULT_BROKER".to_owned())
}

fn default_store() -> String {
    platform::home_folder().unwrap_or_default().join("store").display().to_string()
}

/// An address of this machine that others can reach, chosen like Apache's
/// `RemotingUtil.getLocalAddress`: no loopback address and no bridge, and `192.168.x.y` only if
/// there is no other.
fn local_address() -> String {
    let addresses: Vec<Ipv4Addr> = platform::interfaces()
        .into_iter()
        .filter(|interface| !platform::is_bridge(&interface.name))
        .filter_map(|interface| match interface.ip {
            std::net::IpAddr::V4(ip) => Some(ip),
            std::net::IpAddr::V6(_) => None,
        })
        .filter(|ip| !ip.is_loopback())
        .collect();
    let preferred =
        addresses.iter().find(|ip| !matches!(ip.octets(), [192, 168, ..] | [127, 0, ..]));
    preferred.or(addresses.last()).copied().unwrap_or(Ipv4Addr::LOCALHOST).to_string()
}
