//! Says which global options apply to which commands.
//!
//! An option that names a cluster or asks for protection has its effect, or is refused. An option
//! that cannot mislead is accepted, so that a script can pass the same options to every command.
//! The help of a command shows only the options that have an effect.

use crate::common_args::GlobalArgs;
use crate::error::{CommandError, CommandResult};

pub const ENFORCE_TLS: &str =
    "servers require TLS with --set tls.server.mode=enforcing; the command `up` has --secure";
pub const REQUIRE_ACCOUNTS: &str =
    "brokers require accounts with --set authenticationEnabled=true; the command `up` has --secure";

/// What a command acts on.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Scope {
    /// A cluster to which it connects.
    Connected,
    /// The processes and files of a local cluster.
    LocalCluster,
    /// Servers that it starts, and to which it then connects. The command checks their protection.
    NewCluster,
    /// A server that joins the name servers of `-n`.
    JoiningServer,
    /// A name server.
    NameServer,
    /// All servers on this machine.
    Machine,
    /// Files and texts, without a server.
    Offline,
}

/// What a global option is for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Purpose {
    Address,
    Context,
    Account,
    Encryption,
    Timeout,
}

/// What a command does with an option.
#[derive(PartialEq, Eq)]
enum Treatment {
    Applied,
    Accepted,
    Refused { hint: &'static str },
}

/// A global option about connections.
struct ConnectionOption {
    long: &'static str,
    purpose: Purpose,
    is_given: fn(&GlobalArgs) -> bool,
}

#[rustfmt::skip]
const OPTIONS: &[ConnectionOption] = &[
    ConnectionOption { long: "namesrv",    purpose: Purpose::Address,    is_given: |all| all.namesrv.is_some() },
    ConnectionOption { long: "context",    purpose: Purpose::Context,    is_given: |all| all.context.is_some() },
    ConnectionOption { long: "access-key", purpose: Purpose::Account,    is_given: |all| all.access_key.is_some() },
    ConnectionOption { long: "secret-key", purpose: Purpose::Account,    is_given: |all| all.secret_key.is_some() },
    ConnectionOption { long: "tls",        purpose: Purpose::Encryption, is_given: |all| all.tls },
    ConnectionOption { long: "ca",         purpose: Purpose::Encryption, is_given: |all| all.ca.is_some() },
    ConnectionOption { long: "insecure",   purpose: Purpose::Encryption, is_given: |all| all.insecure },
    ConnectionOption { long: "cert",       purpose: Purpose::Encryption, is_given: |all| all.cert.is_some() },
    ConnectionOption { long: "cert-key",   purpose: Purpose::Encryption, is_given: |all| all.cert_key.is_some() },
    ConnectionOption { long: "timeout",    purpose: Purpose::Timeout,    is_given: |_| true },
];

impl Purpose {
    /// Fails if an option with this purpose is given.
    pub fn refuse(self, global: &GlobalArgs, hint: &str) -> CommandResult {
        match OPTIONS.iter().find(|option| option.purpose == self && (option.is_given)(global)) {
            Some(ConnectionOption { long, .. }) => {
                Err(CommandError::usage(format!("`--{long}` would have no effect here")).hint(hint))
            }
            None => Ok(()),
        }
    }
}

impl Scope {
    fn treatment(self, purpose: Purpose) -> Treatment {
        use Purpose::{Account, Address, Context, Encryption, Timeout};
        let refused = |hint| Treatment::Refused { hint };
        match (self, purpose) {
            (Self::Connected, _)
            | (Self::LocalCluster, Address | Context)
            | (Self::NewCluster, Account | Encryption | Timeout)
            | (Self::JoiningServer, Address) => Treatment::Applied,
            // Many start scripts pass `-n` to Apache's name server, which ignores it.
            (Self::NameServer, Address) => Treatment::Accepted,
            (Self::NewCluster | Self::NameServer, Address | Context) => {
                refused("this command starts a name server of its own")
            }
            (Self::JoiningServer, Context) => refused("name the name servers with -n ADDRS"),
            (Self::JoiningServer | Self::NameServer, Encryption) => refused(ENFORCE_TLS),
            (Self::JoiningServer | Self::NameServer, Account) => refused(REQUIRE_ACCOUNTS),
            (Self::Machine, Address | Context) => refused(
                "this command is for all servers of this machine; `rmq down` and `rmq cluster health` take a cluster",
            ),
            (Self::LocalCluster | Self::Machine | Self::Offline, _) | (_, Timeout) => {
                Treatment::Accepted
            }
        }
    }

    /// Fails if an option is given that the command refuses.
    pub(super) fn check(self, global: &GlobalArgs) -> CommandResult {
        for ConnectionOption { purpose, .. } in OPTIONS {
            if let Treatment::Refused { hint } = self.treatment(*purpose) {
                purpose.refuse(global, hint)?;
            }
        }
        Ok(())
    }

    /// Hides `argument` from the help if it is a global option without an effect.
    pub(super) fn tailored(self, argument: clap::Arg) -> clap::Arg {
        match OPTIONS.iter().find(|option| argument.get_long() == Some(option.long)) {
            Some(option) => argument.hide(self.treatment(option.purpose) != Treatment::Applied),
            None => argument,
        }
    }
}
