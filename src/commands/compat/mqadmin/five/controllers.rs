//! mqadmin's commands for Apache's controller mode.

use super::in_rounds;
use crate::mqadmin::brokers::print_config;
use crate::mqadmin::call::Call;
use rmq_admin::Admin;
use rmq_admin::ResultSummary;
use rmq_admin::servers::BrokerAt;
use rmq_cli::error::{CommandError, CommandResult};
use rmq_cli::output::changes::Conclude;
use rmq_client::error::ClientError;
use rmq_messages::java_text::{list, or_null};
use rmq_protocol::bodies::five::controller::{Epoch, SyncState};
use rmq_protocol::headers::five::{ElectMasterHeader, ForgetBrokersHeader};
use rmq_protocol::names::BrokerName;
use rmq_util::clock::TimestampMs;

/// Returns the first controller of `-a`. Each controller names its leader.
fn controller<'c>(call: &'c Call<'_>) -> CommandResult<&'c str> {
    Ok(call.list('a', ';')?[0])
}

/// `getControllerMetaData`: shows the controllers and their leader.
pub fn members(call: &Call<'_>) -> CommandResult {
    let address = controller(call)?;
    let group = call.with_admin(async |admin| Ok(admin.controllers(address).await?))?;
    call.line(format_args!("\n#ControllerGroup\t{}", or_null(group.group)));
    call.line(format_args!("#ControllerLeaderId\t{}", or_null(group.leader_id)));
    call.line(format_args!("#ControllerLeaderAddress\t{}", or_null(group.leader_address)));
    for peer in group.peers.unwrap_or_default().split_terminator(';') {
        call.line(format_args!("#Peer:\t{peer}"));
    }
    Ok(())
}

/// `getControllerConfig`: shows the settings of controllers.
pub fn config(call: &Call<'_>) -> CommandResult {
    let addresses = call.list('a', ';')?;
    call.with_admin(async |admin| {
        for address in addresses {
            print_config(call, address, &admin.controller_config(address).await?);
        }
        Ok(())
    })
}

/// `updateControllerConfig`: changes a setting of controllers.
pub fn update_config(call: &Call<'_>) -> CommandResult {
    let addresses = call.list('a', ';')?;
    let key = call.required('k')?;
    let value = call.required('v')?;
    call.with_admin(async |admin| {
        let mut outcomes = Vec::new();
        for address in &addresses {
            outcomes.push(admin.controller_config_set(address, key, value).await);
        }
        ResultSummary::of(&outcomes).conclude("controllers did not accept the setting")
    })?;
    call.line(format_args!(
        "update controller config success!{}\n{key} : {value}",
        list(addresses)
    ));
    Ok(())
}

/// `getSyncStateSet`: shows the master and the replicas of broker names.
pub fn sync_states(call: &Call<'_>) -> CommandResult {
    let address = controller(call)?;
    in_rounds(call, async |admin| {
        let mut names = match call.get('b') {
            Some(name) => vec![BrokerName::from(name)],
            None => named_brokers(call, admin).await?.into_iter().map(|at| at.name).collect(),
        };
        names.dedup();
        let states = admin.sync_states(address, names).await?.replicas_info_table;
        if states.is_empty() {
            return Err(CommandError::not_found("the controllers do not know these brokers"));
        }
        states.iter().for_each(|(name, state)| print_sync_state(call, name, state));
        Ok(())
    })
}

fn print_sync_state(call: &Call<'_>, name: &BrokerName, state: &SyncState) {
    call.line(format_args!("\n#brokerName\t{name}"));
    call.line(format_args!("#MasterBrokerId\t{}", or_null(state.master_broker_id)));
    call.line(format_args!("#MasterAddr\t{}", or_null(state.master_address.as_ref())));
    call.line(format_args!("#MasterEpoch\t{}", state.master_epoch));
    call.line(format_args!("#SyncStateSetEpoch\t{}", state.sync_state_set_epoch));
    call.line(format_args!("#SyncStateSetNums\t{}", state.in_sync_replicas.len()));
    for (kind, replicas) in
        [("InSync", &state.in_sync_replicas), ("NotInSync", &state.not_in_sync_replicas)]
    {
        for replica in replicas {
            call.line(format_args!(
                "\n{kind}Replica:\tReplicaIdentity{{brokerName='{}', brokerId={}, brokerAddress='{}', alive={}}}",
                replica.broker_name, replica.broker_id, replica.broker_address, replica.alive
            ));
        }
    }
}

/// Returns the brokers with the name of `-b`, or those of the cluster of `-c`.
async fn named_brokers(call: &Call<'_>, admin: &Admin) -> CommandResult<Vec<BrokerAt>> {
    match call.get('b') {
        None => Ok(admin.view_of(&call.target()?).await?.present()),
        Some(name) => {
            let brokers = admin.view().await?.named(name).or_slaves().present();
            if brokers.is_empty() {
                return Err(ClientError::NoBroker { broker: name.into() }.into());
            }
            Ok(brokers)
        }
    }
}

/// `getBrokerEpoch`: shows which master has written which part of the log of each broker.
pub fn epochs(call: &Call<'_>) -> CommandResult {
    in_rounds(call, async |admin| {
        let brokers = named_brokers(call, admin).await?;
        call.for_each(&brokers, "brokers did not return their epochs", async |broker| {
            let mut epochs = admin.epochs_at(&broker.address).await?;
            call.line(format_args!(
                "\n#clusterName\t{}\n#brokerName\t{}\n#brokerAddr\t{}\n#brokerId\t{}",
                epochs.cluster_name, epochs.broker_name, broker.address, epochs.broker_id
            ));

            if let Some(last) = epochs.epoch_list.last_mut() {
                last.end_offset = epochs.max_offset;
            }
            for Epoch { epoch, start_offset, end_offset } in epochs.epoch_list {
                call.line(format_args!(
                    "#Epoch: EpochEntry{{epoch={epoch}, startOffset={start_offset}, endOffset={end_offset}}}"
                ));
            }
            Ok(())
        })
        .await
    })
}

/// `electMaster`: makes a broker the master of its name.
pub fn elect(call: &Call<'_>) -> CommandResult {
    let address = controller(call)?;
    let cluster = call.required('c')?;
    let name = call.required('B')?;
    let header = ElectMasterHeader {
        cluster: cluster.into(),
        broker_name: name.into(),
        broker_id: call.number('b', "the id of a broker")?,
        designated: true,
        invoked: TimestampMs::now(),
    };
    let elected =
        call.with_admin(async |admin| Ok(admin.elect_master(address, &header).await?))?;
    call.line(format_args!(
        "\n#ClusterName\t{cluster}\n#BrokerName\t{name}\n#BrokerMasterAddr\t{}\n#MasterEpoch\t{}\n#SyncStateSetEpoch\t{}",
        elected.master_address, elected.master_epoch, elected.sync_state_set_epoch
    ));
    Ok(())
}

/// `cleanBrokerMetadata`: makes the controllers forget brokers.
pub fn forget(call: &Call<'_>) -> CommandResult {
    let address = controller(call)?;
    let name = call.required('B')?;
    let ids = call.get('b');

    if let Some(ids) = ids.filter(|ids| ids.split(';').any(|id| id.parse::<i64>().is_err())) {
        return Err(CommandError::usage(format!("-b must be ids such as 1;2, found `{ids}`")));
    }
    if !call.has('l') && !call.has('c') {
        return Err(CommandError::usage("-c is needed to check that the brokers are not running")
            .hint("-l forgets all brokers of the name, even running ones"));
    }

    let header = ForgetBrokersHeader {
        cluster: call.get('c').map(Into::into),
        broker_name: name.into(),
        ids: ids.map(str::to_owned),
        with_living: call.has('l'),
        invoked: TimestampMs::now(),
    };
    call.with_admin(async |admin| Ok(admin.forget_brokers(address, &header).await?))?;
    call.line(format_args!("clear broker {name} metadata from controller success! "));
    Ok(())
}
