//! mqadmin's commands for name servers.

use super::brokers::print_config;
use super::call::Call;
use rmq_admin::ResultSummary;
use rmq_cli::error::CommandResult;
use rmq_cli::output::changes::Conclude;
use rmq_protocol::names::BrokerName;

/// `getNamesrvConfig`: shows the settings of the name servers.
pub fn config(call: &Call<'_>) -> CommandResult {
    let rows = call.with_admin(async |admin| Ok(admin.namesrv_configs().await))?;
    for row in rows.iter().filter(|row| row.error.is_none()) {
        print_config(call, &row.address, &row.config);
    }
    ResultSummary::of(&rows).conclude("name servers did not tell their settings")
}

/// `updateNamesrvConfig`: changes a setting of the name servers.
pub fn update_config(call: &Call<'_>) -> CommandResult {
    let key = call.required('k')?;
    let value = call.required('v')?;
    let settings = [(key.to_owned(), value.to_owned())];
    let outcomes = call.with_admin(async |admin| Ok(admin.namesrv_config_set(&settings).await))?;
    ResultSummary::of(&outcomes).conclude("name servers did not take the setting")?;
    // Apache's command prints the addresses only if they were given.
    let servers: Vec<&str> = outcomes.iter().map(|outcome| outcome.address.as_str()).collect();
    let servers = if call.has('n') && !servers.is_empty() {
        format!("[{}]", servers.join(", "))
    } else {
        String::new()
    };
    call.line(format_args!("update name server config success!{servers}\n{key} : {value}"));
    Ok(())
}

/// `updateKvConfig`: sets a key of the key-value configuration of the name servers.
pub fn update_kv(call: &Call<'_>) -> CommandResult {
    let namespace = call.required('s')?;
    let key = call.required('k')?;
    let value = call.required('v')?;
    let outcomes = call.with_admin(async |admin| Ok(admin.kv_put(namespace, key, value).await))?;
    ResultSummary::of(&outcomes).conclude("name servers did not take the value")?;
    call.line(format_args!("create or update kv config to namespace success."));
    Ok(())
}

/// `deleteKvConfig`: deletes a key of the key-value configuration of the name servers.
pub fn delete_kv(call: &Call<'_>) -> CommandResult {
    let namespace = call.required('s')?;
    let key = call.required('k')?;
    let outcomes = call.with_admin(async |admin| Ok(admin.kv_delete(namespace, key).await))?;
    ResultSummary::of(&outcomes).conclude("name servers did not delete the key")?;
    call.line(format_args!("delete kv config from namespace success."));
    Ok(())
}

/// `wipeWritePerm` and `addWritePerm`: remove and restore the write permission of a broker's topics
/// at the name servers. `verb` names the change in the output.
pub fn set_write_permission(call: &Call<'_>, verb: &str, writable: bool) -> CommandResult {
    let broker = BrokerName::from(call.required('b')?);
    let rows = call.with_admin(async |admin| Ok(admin.write_perm(&broker, writable).await))?;
    for row in &rows {
        let result = match row.error {
            None => format!("OK, {}", row.topics),
            Some(_) => "Failed".to_owned(),
        };
        let address = &row.address;
        call.line(format_args!(
            "{verb} write perm of broker[{broker}] in name server[{address}] {result}"
        ));
    }
    ResultSummary::of(&rows).conclude("name servers did not change the permission")
}
