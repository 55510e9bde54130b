//! `rmq kv put`: set a key in the key-value configuration of the name servers.

use crate::kv::plan_key;
use rmq_cli::command::{Command, JsonForm};
use rmq_cli::error::{CommandResult, Kind};
use rmq_cli::invocation::Cli;
use rmq_cli::output::changes::ChangeRow;
use rmq_cli::output::changes::{Way, carry_out};

/// Set a key on all name servers
#[derive(Debug, clap::Args)]
pub struct KvPut {
    /// Namespace of the key
    namespace: String,
    /// Key to set
    key: String,
    /// New value
    value: String,
    /// Show the planned changes without applying them
    #[arg(long)]
    dry_run: bool,
}

impl Command for KvPut {
    const EXAMPLES: &'static [&'static str] = &[
        "rmq kv put my-namespace my-key my-value",
        "rmq kv put my-namespace my-key my-value --dry-run",
    ];
    const EXITS: &'static [Kind] = &[Kind::Failed, Kind::Partial, Kind::Unreachable];
    const JSON: &'static [JsonForm] = &[JsonForm::rows::<ChangeRow>("")];

    fn run(self, cli: &Cli) -> CommandResult {
        let Self { namespace, key, value, dry_run } = self;
        cli.with_admin(async |admin| {
            let plan = plan_key(&admin, &namespace, &key, Some(&value)).await?;
            let act = async { Ok(admin.kv_put(&namespace, &key, &value).await) };
            carry_out(cli, plan, Way { dry_run, question: None }, act).await
        })
    }
}
