//! The request table lists every request code, the functions that handle the request, and the
//! threads on which these functions run.
//!
//! [`for_each_request!`] passes the rows to a callback macro. A row has the form
//!
//! `code Name "APACHE_NAME" execution namesrv [handler] broker [handler] client [handler];`
//!
//! A handler is the path of a function. Most paths begin in the server's module or its handlers:
//! `admin::topics::update` in the column `broker` is in `engine/broker/handlers/admin/topics.rs`. For the
//! other paths, see the `use` lines of the router, such as `engine/broker/handlers/requests/router.rs`. `-`
//! means that this server or client has no handler and responds with code 3. `execution` applies to
//! name servers and brokers:
//!
//! | execution | the handler runs |
//! |-----------|------------------|
//! | `send`    | in the task of the connection; adds the message to those that were read together |
//! | `pull`    | in the task of the connection; the response may wait for a message |
//! | `now`     | in the task of the connection; must not access files |
//! | `query`   | on a limited number of threads that may read files |
//! | `admin`   | on a limited number of threads that may read and write files |
//! | `later`   | in the task of the connection; responds after an append or the response of another client |
//!
//! Two other tables also have a row for each code. `acl_rule.rs` lists the rights that a request
//! needs if access control is on. `tests/engine/wire/table.rs` lists the types of the header and the body,
//! for the request and for its response.

/// Calls `$callback! { [$($head)*] rows }`.
#[macro_export]
macro_rules! for_each_request {
    ($callback:ident $($head:tt)*) => {
        $callback! { [$($head)*]
            10 SendMessage "SEND_MESSAGE" send namesrv [-] broker [send::add] client [-];
            11 PullMessage "PULL_MESSAGE" pull namesrv [-] broker [pull::serve] client [-];
            12 QueryMessage "QUERY_MESSAGE" query namesrv [-] broker [query::by_key] client [-];
            14 QueryConsumerOffset "QUERY_CONSUMER_OFFSET" now namesrv [-] broker [offsets::query] client [-];
            15 UpdateConsumerOffset "UPDATE_CONSUMER_OFFSET" later namesrv [-] broker [offsets::serve_update] client [-];
            17 UpdateAndCreateTopic "UPDATE_AND_CREATE_TOPIC" admin namesrv [-] broker [admin::topics::update] client [-];
            18 UpdateAndCreateTopicList "UPDATE_AND_CREATE_TOPIC_LIST" admin namesrv [-] broker [admin::topics::update_all] client [-];
            21 GetAllTopicConfig "GET_ALL_TOPIC_CONFIG" admin namesrv [-] broker [admin::topics::all] client [-];
            25 UpdateBrokerConfig "UPDATE_BROKER_CONFIG" admin namesrv [-] broker [admin::config::update] client [-];
            26 GetBrokerConfig "GET_BROKER_CONFIG" admin namesrv [-] broker [admin::config::get] client [-];
            28 GetBrokerRuntimeInfo "GET_BROKER_RUNTIME_INFO" admin namesrv [-] broker [admin::runtime::info] client [-];
            29 SearchOffsetByTimestamp "SEARCH_OFFSET_BY_TIMESTAMP" query namesrv [-] broker [query::search_offset] client [-];
            30 GetMaxOffset "GET_MAX_OFFSET" query namesrv [-] broker [query::max_offset] client [-];
            31 GetMinOffset "GET_MIN_OFFSET" later namesrv [-] broker [query::serve_min_offset] client [-];
            32 GetEarliestMsgStoreTime "GET_EARLIEST_MSG_STORETIME" query namesrv [-] broker [query::earliest_store_time] client [-];
            33 ViewMessageById "VIEW_MESSAGE_BY_ID" query namesrv [-] broker [query::by_id] client [-];
            34 HeartBeat "HEART_BEAT" admin namesrv [-] broker [clients::heartbeat] client [-];
            35 UnregisterClient "UNREGISTER_CLIENT" admin namesrv [-] broker [clients::unregister] client [-];
            36 ConsumerSendMsgBack "CONSUMER_SEND_MSG_BACK" later namesrv [-] broker [send_back::serve] client [-];
            37 EndTransaction "END_TRANSACTION" later namesrv [-] broker [transactions::end] client [-];
            38 GetConsumerListByGroup "GET_CONSUMER_LIST_BY_GROUP" now namesrv [-] broker [clients::consumer_list] client [-];
            39 CheckTransactionState "CHECK_TRANSACTION_STATE" now namesrv [-] broker [-] client [pushed::check_transaction];
            40 NotifyConsumerIdsChanged "NOTIFY_CONSUMER_IDS_CHANGED" now namesrv [-] broker [-] client [pushed::ids_changed];
            41 LockBatchMq "LOCK_BATCH_MQ" later namesrv [-] broker [order_lock::serve] client [-];
            42 UnlockBatchMq "UNLOCK_BATCH_MQ" later namesrv [-] broker [order_lock::serve] client [-];
            43 GetAllConsumerOffset "GET_ALL_CONSUMER_OFFSET" admin namesrv [-] broker [admin::progress::all_offsets] client [-];
            45 GetAllDelayOffset "GET_ALL_DELAY_OFFSET" now namesrv [-] broker [delay::all] client [-];
            46 CheckClientConfig "CHECK_CLIENT_CONFIG" now namesrv [-] broker [clients::check_config] client [-];
            50 UpdateAndCreateAclConfig "UPDATE_AND_CREATE_ACL_CONFIG" admin namesrv [-] broker [admin::acl::update] client [-];
            51 DeleteAclConfig "DELETE_ACL_CONFIG" admin namesrv [-] broker [admin::acl::delete] client [-];
            52 GetBrokerClusterAclInfo "GET_BROKER_CLUSTER_ACL_INFO" admin namesrv [-] broker [admin::acl::versions] client [-];
            53 UpdateGlobalWhiteAddrsConfig "UPDATE_GLOBAL_WHITE_ADDRS_CONFIG" admin namesrv [-] broker [admin::acl::set_white_list] client [-];
            54 GetBrokerClusterAclConfig "GET_BROKER_CLUSTER_ACL_CONFIG" admin namesrv [-] broker [admin::acl::all] client [-];
            60 GetTimerCheckpoint "GET_TIMER_CHECK_POINT" now namesrv [-] broker [timers::reports::checkpoint] client [-];
            61 GetTimerMetrics "GET_TIMER_METRICS" query namesrv [-] broker [timers::reports::counts] client [-];
            100 PutKvConfig "PUT_KV_CONFIG" admin namesrv [kv::put] broker [-] client [-];
            101 GetKvConfig "GET_KV_CONFIG" now namesrv [kv::get] broker [-] client [-];
            102 DeleteKvConfig "DELETE_KV_CONFIG" admin namesrv [kv::delete] broker [-] client [-];
            103 RegisterBroker "REGISTER_BROKER" now namesrv [handlers::register_broker] broker [-] client [-];
            104 UnregisterBroker "UNREGISTER_BROKER" now namesrv [handlers::unregister_broker] broker [-] client [-];
            105 GetRouteInfoByTopic "GET_ROUTEINFO_BY_TOPIC" now namesrv [handlers::route] broker [-] client [-];
            106 GetBrokerClusterInfo "GET_BROKER_CLUSTER_INFO" now namesrv [handlers::cluster_info] broker [-] client [-];
            200 UpdateAndCreateSubscriptionGroup "UPDATE_AND_CREATE_SUBSCRIPTIONGROUP" admin namesrv [-] broker [admin::groups::update] client [-];
            201 GetAllSubscriptionGroupConfig "GET_ALL_SUBSCRIPTIONGROUP_CONFIG" admin namesrv [-] broker [admin::groups::all] client [-];
            202 GetTopicStatsInfo "GET_TOPIC_STATS_INFO" query namesrv [-] broker [admin::stats::topic] client [-];
            203 GetConsumerConnectionList "GET_CONSUMER_CONNECTION_LIST" now namesrv [-] broker [clients::consumer_connections] client [-];
            204 GetProducerConnectionList "GET_PRODUCER_CONNECTION_LIST" now namesrv [-] broker [clients::producer_connections] client [-];
            205 WipeWritePermOfBroker "WIPE_WRITE_PERM_OF_BROKER" now namesrv [handlers::wipe_write_perm] broker [-] client [-];
            206 GetAllTopicListFromNameserver "GET_ALL_TOPIC_LIST_FROM_NAMESERVER" now namesrv [handlers::all_topics] broker [-] client [-];
            207 DeleteSubscriptionGroup "DELETE_SUBSCRIPTIONGROUP" admin namesrv [-] broker [admin::groups::delete] client [-];
            208 GetConsumeStats "GET_CONSUME_STATS" query namesrv [-] broker [admin::stats::consume] client [-];
            215 DeleteTopicInBroker "DELETE_TOPIC_IN_BROKER" admin namesrv [-] broker [admin::topics::delete] client [-];
            216 DeleteTopicInNamesrv "DELETE_TOPIC_IN_NAMESRV" now namesrv [handlers::delete_topic] broker [-] client [-];
            217 RegisterTopicInNamesrv "REGISTER_TOPIC_IN_NAMESRV" now namesrv [handlers::register_topic] broker [-] client [-];
            219 GetKvListByNamespace "GET_KVLIST_BY_NAMESPACE" now namesrv [kv::list] broker [-] client [-];
            220 ResetConsumerClientOffset "RESET_CONSUMER_CLIENT_OFFSET" now namesrv [-] broker [-] client [pushed::reset_offsets];
            221 GetConsumerStatusFromClient "GET_CONSUMER_STATUS_FROM_CLIENT" now namesrv [-] broker [-] client [pushed::offsets];
            222 InvokeBrokerToResetOffset "INVOKE_BROKER_TO_RESET_OFFSET" query namesrv [-] broker [reset_offsets::reset] client [-];
            223 InvokeBrokerToGetConsumerStatus "INVOKE_BROKER_TO_GET_CONSUMER_STATUS" later namesrv [-] broker [reset_offsets::status] client [-];
            224 GetTopicsByCluster "GET_TOPICS_BY_CLUSTER" now namesrv [handlers::topics_by_cluster] broker [-] client [-];
            225 UpdateAndCreateGroupList "UPDATE_AND_CREATE_SUBSCRIPTIONGROUP_LIST" admin namesrv [-] broker [admin::groups::update_all] client [-];
            300 QueryTopicConsumeByWho "QUERY_TOPIC_CONSUME_BY_WHO" query namesrv [-] broker [admin::stats::consumed_by_whom] client [-];
            303 QueryConsumeTimeSpan "QUERY_CONSUME_TIME_SPAN" query namesrv [-] broker [admin::progress::time_span] client [-];
            304 GetSystemTopicListFromNs "GET_SYSTEM_TOPIC_LIST_FROM_NS" now namesrv [handlers::system_topics] broker [-] client [-];
            305 GetSystemTopicListFromBroker "GET_SYSTEM_TOPIC_LIST_FROM_BROKER" now namesrv [-] broker [admin::topics::system] client [-];
            306 CleanExpiredConsumeQueue "CLEAN_EXPIRED_CONSUMEQUEUE" admin namesrv [-] broker [admin::cleaning::expired_queues] client [-];
            307 GetConsumerRunningInfo "GET_CONSUMER_RUNNING_INFO" later namesrv [-] broker [relay::running_info] client [pushed::running_info];
            308 QueryCorrectionOffset "QUERY_CORRECTION_OFFSET" query namesrv [-] broker [admin::progress::correction] client [-];
            309 ConsumeMessageDirectly "CONSUME_MESSAGE_DIRECTLY" later namesrv [-] broker [relay::consume_directly] client [pushed::consume_directly];
            310 SendMessageV2 "SEND_MESSAGE_V2" send namesrv [-] broker [send::add] client [-];
            311 GetUnitTopicList "GET_UNIT_TOPIC_LIST" now namesrv [handlers::unit_topics] broker [-] client [-];
            312 GetHasUnitSubTopicList "GET_HAS_UNIT_SUB_TOPIC_LIST" now namesrv [handlers::unit_sub_topics] broker [-] client [-];
            313 GetHasUnitSubUnUnitTopicList "GET_HAS_UNIT_SUB_UNUNIT_TOPIC_LIST" now namesrv [handlers::unit_sub_ununit_topics] broker [-] client [-];
            314 CloneGroupOffset "CLONE_GROUP_OFFSET" admin namesrv [-] broker [admin::progress::clone_offsets] client [-];
            315 ViewBrokerStatsData "VIEW_BROKER_STATS_DATA" now namesrv [-] broker [admin::stats::statistics] client [-];
            316 CleanUnusedTopic "CLEAN_UNUSED_TOPIC" admin namesrv [-] broker [admin::cleaning::unused_topics] client [-];
            317 GetBrokerConsumeStats "GET_BROKER_CONSUME_STATS" query namesrv [-] broker [admin::progress::all_groups] client [-];
            318 UpdateNamesrvConfig "UPDATE_NAMESRV_CONFIG" admin namesrv [config::update] broker [-] client [-];
            319 GetNamesrvConfig "GET_NAMESRV_CONFIG" now namesrv [config::get] broker [-] client [-];
            320 SendBatchMessage "SEND_BATCH_MESSAGE" send namesrv [-] broker [send::add] client [-];
            321 QueryConsumeQueue "QUERY_CONSUME_QUEUE" query namesrv [-] broker [query::consume_queue] client [-];
            322 QueryDataVersion "QUERY_DATA_VERSION" now namesrv [handlers::query_data_version] broker [-] client [-];
            323 ResumeCheckHalfMessage "RESUME_CHECK_HALF_MESSAGE" admin namesrv [-] broker [transactions::check::resume] client [-];
            324 SendReplyMessage "SEND_REPLY_MESSAGE" later namesrv [-] broker [reply_message::serve] client [-];
            325 SendReplyMessageV2 "SEND_REPLY_MESSAGE_V2" later namesrv [-] broker [reply_message::serve] client [-];
            326 PushReplyMessageToClient "PUSH_REPLY_MESSAGE_TO_CLIENT" now namesrv [-] broker [-] client [pushed::reply];
            327 AddWritePermOfBroker "ADD_WRITE_PERM_OF_BROKER" now namesrv [handlers::add_write_perm] broker [-] client [-];
            328 GetAllProducerInfo "GET_ALL_PRODUCER_INFO" now namesrv [-] broker [clients::all_producers] client [-];
            329 DeleteExpiredCommitLog "DELETE_EXPIRED_COMMITLOG" admin namesrv [-] broker [admin::cleaning::expired_log_files] client [-];
            343 QueryTopicsByConsumer "QUERY_TOPICS_BY_CONSUMER" query namesrv [-] broker [admin::subscriptions::topics] client [-];
            345 QuerySubscriptionByConsumer "QUERY_SUBSCRIPTION_BY_CONSUMER" now namesrv [-] broker [admin::subscriptions::one] client [-];
            351 GetTopicConfig "GET_TOPIC_CONFIG" now namesrv [-] broker [admin::topics::get] client [-];
            352 GetGroupConfig "GET_SUBSCRIPTIONGROUP_CONFIG" admin namesrv [-] broker [admin::groups::get] client [-];
            353 UpdateGroupForbidden "UPDATE_AND_GET_GROUP_FORBIDDEN" admin namesrv [-] broker [admin::subscriptions::forbid] client [-];
            361 LitePullMessage "LITE_PULL_MESSAGE" pull namesrv [-] broker [pull::serve] client [-];
            370 RecallMessage "RECALL_MESSAGE" query namesrv [-] broker [recall::serve] client [-];
            400 QueryAssignment "QUERY_ASSIGNMENT" later namesrv [-] broker [pop::receive_mode::query] client [-];
            401 SetReceiveMode "SET_MESSAGE_REQUEST_MODE" admin namesrv [-] broker [pop::receive_mode::set] client [-];
            402 GetAllReceiveModes "GET_ALL_MESSAGE_REQUEST_MODE" now namesrv [-] broker [pop::receive_mode::all] client [-];
            513 UpdateStaticTopic "UPDATE_AND_CREATE_STATIC_TOPIC" admin namesrv [-] broker [admin::topics::update_static] client [-];
            901 GetBrokerMemberGroup "GET_BROKER_MEMBER_GROUP" now namesrv [handlers::members] broker [-] client [-];
            904 BrokerHeartbeat "BROKER_HEARTBEAT" now namesrv [handlers::heartbeat] broker [-] client [-];
            907 GetReplicationStatus "GET_BROKER_HA_STATUS" now namesrv [-] broker [admin::replication::status] client [-];
            1007 GetEpochs "GET_BROKER_EPOCH_CACHE" query namesrv [-] broker [pair::reports::epochs] client [-];
            3001 CreateUser "AUTH_CREATE_USER" admin namesrv [-] broker [admin::users::change] client [-];
            3002 UpdateUser "AUTH_UPDATE_USER" admin namesrv [-] broker [admin::users::change] client [-];
            3003 DeleteUser "AUTH_DELETE_USER" admin namesrv [-] broker [admin::users::change] client [-];
            3004 GetUser "AUTH_GET_USER" admin namesrv [-] broker [admin::users::show] client [-];
            3005 ListUsers "AUTH_LIST_USER" admin namesrv [-] broker [admin::users::show] client [-];
            3006 CreateAcl "AUTH_CREATE_ACL" admin namesrv [-] broker [admin::users::change] client [-];
            3007 UpdateAcl "AUTH_UPDATE_ACL" admin namesrv [-] broker [admin::users::change] client [-];
            3008 DeleteAcl "AUTH_DELETE_ACL" admin namesrv [-] broker [admin::users::change] client [-];
            3009 GetAcl "AUTH_GET_ACL" admin namesrv [-] broker [admin::users::policies] client [-];
            3010 ListAcls "AUTH_LIST_ACL" admin namesrv [-] broker [admin::users::all_policies] client [-];
            5002 DeleteTopicList "DELETE_TOPIC_IN_BROKER_LIST" admin namesrv [-] broker [admin::topics::delete_all] client [-];
            5003 DeleteGroupList "DELETE_SUBSCRIPTION_GROUP_LIST" admin namesrv [-] broker [admin::groups::delete_all] client [-];
            51005 TransferLeader "LEADERSHIP_TRANSFER" later namesrv [-] broker [members::transfer] client [-];
            51010 ChangeGroupMembers "CHANGE_GROUP_MEMBERS" later namesrv [-] broker [members::change_members] client [-];
            51110 ReadLog "READ_LOG" query namesrv [-] broker [repair::requests::read_log] client [-];
            51111 ScrubStore "SCRUB_STORE" now namesrv [-] broker [repair::requests::scrub] client [-];
            51112 SkipDamaged "SKIP_DAMAGED" admin namesrv [-] broker [repair::requests::skip] client [-];
            51121 SurveyTopics "SURVEY_TOPICS" query namesrv [-] broker [admin::snapshots::topics] client [-];
            51122 SurveyGroup "SURVEY_GROUP" query namesrv [-] broker [admin::snapshots::group] client [-];
            51123 SurveyMessage "SURVEY_MESSAGE" query namesrv [-] broker [admin::snapshots::message] client [-];
            51124 AcknowledgeLosses "ACKNOWLEDGE_LOSSES" admin namesrv [-] broker [offsets::interventions::acknowledge] client [-];
            51125 UnblockQueue "UNBLOCK_QUEUE" admin namesrv [-] broker [offsets::interventions::unblock] client [-];
            51126 SurveyNamesrv "SURVEY_NAMESRV" admin namesrv [handlers::survey] broker [-] client [-];
            51127 ForgetBroker "FORGET_BROKER" admin namesrv [handlers::forget_broker] broker [-] client [-];
            51128 SurveyGroups "SURVEY_GROUPS" query namesrv [-] broker [admin::snapshots::groups] client [-];
            51129 PurgeTopic "PURGE_TOPIC" admin namesrv [-] broker [admin::policies::space::purge] client [-];
            51130 PreviewPurge "PREVIEW_PURGE" query namesrv [-] broker [admin::policies::space::preview] client [-];
            51131 SetPolicy "SET_POLICY" admin namesrv [-] broker [admin::policies::set] client [-];
            51132 SurveyPolicies "SURVEY_POLICIES" query namesrv [-] broker [admin::policies::survey] client [-];
            51133 SurveySpace "SURVEY_SPACE" query namesrv [-] broker [admin::policies::space::survey] client [-];
            51134 AddTopics "ADD_TOPICS" admin namesrv [-] broker [admin::topics::add_with_readers] client [-];
            51135 SurveyReader "SURVEY_READER" query namesrv [-] broker [admin::retiring::reader] client [-];
            51136 ReleaseMessages "RELEASE_MESSAGES" admin namesrv [-] broker [admin::retiring::release] client [-];
            51137 SurveyQueues "SURVEY_QUEUES" query namesrv [-] broker [admin::topic_snapshots::queues] client [-];
            51138 SurveyTraffic "SURVEY_TRAFFIC" query namesrv [-] broker [admin::topic_snapshots::traffic] client [-];
            51139 SurveyKey "SURVEY_KEY" query namesrv [-] broker [admin::topic_snapshots::key] client [-];
            51140 CheckRights "CHECK_RIGHTS" now namesrv [-] broker [admin::rights::check] client [-];
            51141 SurveyEvents "SURVEY_EVENTS" query namesrv [-] broker [admin::events::list] client [-];
            51142 ChangeFaults "CHANGE_FAULTS" admin namesrv [-] broker [faults::change] client [-];
            51143 ChangeRouteFaults "CHANGE_ROUTE_FAULTS" now namesrv [faults::change] broker [-] client [-];
            51144 SurveyFaults "SURVEY_FAULTS" now namesrv [-] broker [faults::survey] client [-];
            51145 SurveyRouteFaults "SURVEY_ROUTE_FAULTS" now namesrv [faults::survey] broker [-] client [-];
            51146 FastForward "FAST_FORWARD" admin namesrv [-] broker [admin::fast_forward::serve] client [-];
            51152 NoteWaitingBroker "NOTE_WAITING_BROKER" now namesrv [handlers::record_waiting] broker [-] client [-];
            200050 PopMessage "POP_MESSAGE" later namesrv [-] broker [pop::serve] client [-];
            200051 AckMessage "ACK_MESSAGE" now namesrv [-] broker [pop::acknowledge::ack] client [-];
            200052 PeekMessage "PEEK_MESSAGE" later namesrv [-] broker [pop::serve] client [-];
            200053 ChangeInvisibleTime "CHANGE_MESSAGE_INVISIBLETIME" now namesrv [-] broker [pop::acknowledge::change] client [-];
            200054 Notification "NOTIFICATION" later namesrv [-] broker [pop::serve] client [-];
            200055 PollingInfo "POLLING_INFO" now namesrv [-] broker [pop::peek::waiting] client [-];
            200074 GetBrokerLiteInfo "GET_BROKER_LITE_INFO" admin namesrv [-] broker [admin::lite::broker] client [-];
            200075 GetParentTopicInfo "GET_PARENT_TOPIC_INFO" admin namesrv [-] broker [admin::lite::parent] client [-];
            200076 GetLiteTopicInfo "GET_LITE_TOPIC_INFO" admin namesrv [-] broker [admin::lite::topic] client [-];
            200077 GetLiteClientInfo "GET_LITE_CLIENT_INFO" admin namesrv [-] broker [admin::lite::client] client [-];
            200078 GetLiteGroupInfo "GET_LITE_GROUP_INFO" admin namesrv [-] broker [admin::lite::group] client [-];
            200079 TriggerLiteDispatch "TRIGGER_LITE_DISPATCH" admin namesrv [-] broker [admin::lite::dispatch] client [-];
            200151 BatchAckMessage "BATCH_ACK_MESSAGE" now namesrv [-] broker [pop::acknowledge::ack_all] client [-];
        }
    };
}
pub use for_each_request;

/// Where the handler of a request runs; see the table at the top of this module.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Execution {
    /// Appended together with other sends.
    Send,
    /// Reads a queue and may wait for a message.
    Pull,
    /// Uses memory only.
    Now,
    /// Reads files.
    Query,
    /// Reads and writes files.
    Admin,
    /// Responds after an append or after the response of another client.
    Later,
}

macro_rules! execution {
    (send) => {
        Execution::Send
    };
    (pull) => {
        Execution::Pull
    };
    (now) => {
        Execution::Now
    };
    (query) => {
        Execution::Query
    };
    (admin) => {
        Execution::Admin
    };
    (later) => {
        Execution::Later
    };
}

macro_rules! define_codes {
    ([] $($code:literal $name:ident $apache:literal $execution:ident
        namesrv [$($n:tt)*] broker $b:tt client $c:tt;)*) => {
        /// What a request asks for.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
        pub enum RequestCode {
            $( #[doc = $apache] $name, )*
            /// A code without a row. Controllers and the ports of failover groups have such codes.
            Other(i32),
        }

        impl From<i32> for RequestCode {
            fn from(code: i32) -> Self {
                match code { $( $code => Self::$name, )* other => Self::Other(other) }
            }
        }

        impl RequestCode {
            /// All codes that have a row.
            pub const ALL: &[Self] = &[$( Self::$name, )*];

            /// The number on the wire.
            pub fn code(self) -> i32 {
                match self { $( Self::$name => $code, )* Self::Other(code) => code }
            }

            /// The name of the request in Apache's source, such as `SEND_MESSAGE`.
            pub fn name(self) -> &'static str {
                match self { $( Self::$name => $apache, )* Self::Other(_) => "UNKNOWN" }
            }

            /// Whether the request has a row.
            pub fn is_known(self) -> bool {
                !matches!(self, Self::Other(_))
            }

            /// Whether name servers handle the request, and not brokers.
            pub fn is_for_name_servers(self) -> bool {
                match self {
                    $( Self::$name => stringify!($($n)*) != "-", )*
                    Self::Other(_) => false,
                }
            }

            /// Where the handler of the request runs.
            pub fn execution(self) -> Execution {
                match self {
                    $( Self::$name => execution!($execution), )*
                    Self::Other(_) => Execution::Now,
                }
            }
        }
    };
}

for_each_request!(define_codes);
