//! Sends requests over the network to a broker that runs in the test process. The broker must
//! answer like a broker of Apache RocketMQ 4.9.7 in the same state, and must enforce the additional
//! rules and limits of rmq.

mod account_files;
mod acl;
mod acl_others;
mod cleaning;
mod clients;
mod clocks;
mod config;
mod damaged_files;
mod delays;
mod diverged_logs;
mod figures;
mod files;
mod filters;
mod flow_control;
mod forwarding;
mod golden;
mod grpc;
mod grpc_client;
mod hostile;
mod java_store;
mod live_keys;
mod messages;
mod model;
mod monitor;
mod names;
mod pops;
mod ports;
mod progress_codes;
mod pulls;
mod queries;
mod registration;
mod relays;
mod replay;
mod replication;
mod replication_broken_connections;
mod send_backs;
mod sends;
mod slave_admission;
mod stalled_http;
mod support;
mod sync_sends;
mod timers;
mod topics;
mod transactions;
