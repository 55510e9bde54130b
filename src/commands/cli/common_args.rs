//! The global options, which every command accepts.

use std::path::PathBuf;
use std::time::Duration;

use clap::{Args, FromArgMatches};

use super::values::duration;
use crate::output::{Colour, Format};

/// Options of every command.
#[derive(Clone, Debug, Default, clap::Args)]
#[command(next_help_heading = "Global options")]
pub struct GlobalArgs {
    /// Addresses of the name servers, separated by `,` or `;` [env: NAMESRV_ADDR] [default: those of
    /// the current context, then localhost:9876]
    #[arg(short, long, alias = "namesrvAddr", global = true, value_name = "ADDRS")]
    pub namesrv: Option<String>,
    /// Output format: table, wide, json, jsonl, yaml, csv or name [default: table]
    #[arg(short, long, global = true, value_name = "FORMAT", hide_possible_values = true)]
    #[arg(hide_default_value = true, value_enum, default_value_t)]
    pub output: Format,
    /// Context to use instead of the current one [env: RMQ_CONTEXT]
    #[arg(long, global = true, value_name = "NAME")]
    pub context: Option<String>,
    /// Account that signs the requests [env: RMQ_ACCESS_KEY] [default: that of the context, then that
    /// of conf/tools.yml in ROCKETMQ_HOME]
    #[arg(long, global = true, value_name = "KEY")]
    pub access_key: Option<String>,
    /// Secret key of the account. Prefer the environment variable: other users can read command
    /// lines [env: RMQ_SECRET_KEY]
    #[arg(long, global = true, value_name = "KEY")]
    pub secret_key: Option<String>,
    /// Encrypt connections (TLS), and accept only server certificates that this machine trusts
    #[arg(long, global = true)]
    pub tls: bool,
    /// Like --tls, but trust the certificate authorities in this PEM file
    #[arg(long, global = true, value_name = "FILE")]
    pub ca: Option<PathBuf>,
    /// Like --tls, but without checking certificates: an attacker can pretend to be the server
    #[arg(long, global = true, conflicts_with = "ca")]
    pub insecure: bool,
    /// PEM file with the certificate of this client, for servers that require one
    #[arg(long, global = true, value_name = "FILE")]
    pub cert: Option<PathBuf>,
    /// PEM file with the private key of --cert [env: RMQ_CERT_KEY_PASSWORD has its password]
    #[arg(long, global = true, value_name = "FILE")]
    pub cert_key: Option<PathBuf>,
    /// Timeout of each request, such as 5s or 500ms
    #[arg(long, global = true, value_name = "TIME", default_value = "5s", value_parser = duration)]
    pub timeout: Duration,
    /// Print only results and errors
    #[arg(short, long, global = true)]
    pub quiet: bool,
    /// Print a log to standard error; -vv and -vvv for more detail [env: RMQ_LOG]
    #[arg(short, long, global = true, action = clap::ArgAction::Count)]
    pub verbose: u8,
    /// When to use colours: auto, always or never [default: auto]
    #[arg(long, global = true, value_name = "WHEN", hide_possible_values = true)]
    #[arg(hide_default_value = true, value_enum, default_value_t)]
    pub color: Colour,
    /// Answer all questions with yes
    #[arg(short, long, global = true)]
    pub yes: bool,
    /// The programs that a console may run to decode bodies: those of its own command line.
    #[arg(skip)]
    pub decoders_of_console: Vec<String>,
}

impl GlobalArgs {
    /// Returns the values for a command line without options.
    pub fn without_options() -> Self {
        let parser = Self::augment_args(clap::Command::new("rmq").no_binary_name(true));
        let nothing: [&str; 0] = [];
        let parsed = parser.try_get_matches_from(nothing);
        // No option is required, so parsing succeeds.
        parsed.and_then(|matches| Self::from_arg_matches(&matches)).unwrap_or_default()
    }
}
