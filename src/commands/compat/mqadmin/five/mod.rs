//! The commands that mqadmin has since RocketMQ 5. Those for controllers, broker containers, static
//! topics, lite topics and RocksDB need an Apache cluster.

mod controllers;
mod lists;
mod lite_topics;
mod maintenance;
mod replication;
mod rocksdb;
mod static_topics;
pub(super) mod table;
mod users;

use std::path::Path;
use std::time::Duration;

use super::call::Call;
use rmq_admin::Admin;
use rmq_cli::error::{CommandError, CommandResult};
use rmq_protocol::bodies::json::fastjson::to_standard;
use rmq_util::text::reading::read_strictly;

/// Largest input file in bytes. Its content must fit into a frame.
const MAX_FILE_LEN: u64 = 15 << 20;

/// Runs `round` once. With `-i`, repeats it with a pause of that many seconds.
fn in_rounds(call: &Call<'_>, round: impl AsyncFn(&Admin) -> CommandResult) -> CommandResult {
    let pause = call.parsed::<std::num::NonZeroU32>('i', "a positive number of seconds")?;
    call.with_admin(async |admin| {
        loop {
            round(&admin).await?;
            let Some(seconds) = pause else { return Ok(()) };
            call.flush()?;
            tokio::time::sleep(Duration::from_secs(seconds.get().into())).await;
        }
    })
}

/// Reads a file in fastjson's dialect, and returns its content as standard JSON.
fn read_json(path: &str) -> CommandResult<String> {
    let text = read_strictly(Path::new(path), MAX_FILE_LEN)
        .map_err(|error| CommandError::io(format!("reading {path}"), &error))?;
    let json = to_standard(text.as_bytes())
        .map_err(|error| CommandError::usage(format!("{path} is not JSON")).because(error))?;
    Ok(String::from_utf8_lossy(&json).into_owned())
}
