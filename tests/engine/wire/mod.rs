//! Tests the encoding of frames, bodies and files against data that Apache RocketMQ 4.9.7 wrote.
//!
//! `frames/*.jsonl` contain captured requests with their responses. `full-headers.jsonl` contains
//! every header with all fields set, encoded by Apache's classes. `messages/` has a part of a
//! commit log and the messages that a Java client read from it, and `config/` has files that
//! brokers saved. `by_apache/` and `config/made/` were written by Apache's classes without a
//! broker.
//!
//! The tests decode everything into typed values and encode it again. The result must be equal to
//! the original, except for the order of Java's hash maps. `hostile/` has the tests with invalid
//! input.

mod bodies;
mod by_apache;
mod config_files;
mod headers;
mod hostile;
mod java_order;
mod messages;
mod table;
