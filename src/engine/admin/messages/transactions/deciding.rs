//! Commits and rolls back transactions in place of their producers, and opens given-up ones again.
//!
//! A broker of rmq carries out the first decision only. Apache's brokers carry out every decision about any copy, so
//! there no producer may be online, and a message that is already delivered is not committed again.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use tokio::time::Instant;

use super::{Transaction, TransactionId, TransactionState, given_up_queue};
use crate::Admin;
use crate::servers::BrokerAt;
use crate::servers::maintenance::with_field;
use crate::servers::outcome::Failure;
use crate::toolkit::transfer::cluster_handle::ClusterHandle;
use rmq_client::error::{ClientError, Result};
use rmq_client::session::abilities::ServerKind;
use rmq_client::session::requests::for_broker;
use rmq_protocol::frame::Request;
use rmq_protocol::headers::messages::transaction::{
    EndTransactionHeader, ResumeCheckHalfMessageHeader,
};
use rmq_protocol::headers::rmq_only::BY_OPERATOR;
use rmq_protocol::message::received::ReceivedMessage;
use rmq_protocol::message::sys_flag;
use rmq_protocol::name_rules::HALF_TOPIC;
use rmq_protocol::names::TopicName;
use rmq_protocol::request::codes::RequestCode;

/// Time in which a broker records a decision. Apache 5 collects them for 3 s.
const RECORDED_WITHIN: Duration = Duration::from_secs(10);
/// Pause between two looks at the decided transactions.
const PAUSE: Duration = Duration::from_millis(100);

/// The end of a transaction.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Decision {
    Commit,
    Rollback,
}

/// Whether a commit has delivered `message`.
pub fn is_committed(message: &ReceivedMessage) -> bool {
    message.sys_flag & sys_flag::TRANSACTION_MASK == sys_flag::TRANSACTION_COMMIT
}

#[doc(hidden)]
impl Admin {
    /// Fails if `broker` could carry out a producer's decision about one of `transactions` too.
    pub async fn check_sole_decider(
        &self,
        broker: &BrokerAt,
        transactions: &[Transaction],
    ) -> Result<(), Failure> {
        if !self.decides_twice(broker).await? {
            return Ok(());
        }
        for group in
            BTreeSet::from_iter(transactions.iter().map(|transaction| &transaction.producer_group))
        {
            let online = self.producer_group_at(&broker.address, group).await?.connection_set;
            if let Some(producer) = online.first() {
                return Err(Failure::because(format!(
                    "producer {} of group {group} is online, and {} would carry out its decision too",
                    producer.client_id, broker.name
                )));
            }
        }
        Ok(())
    }

    async fn decides_twice(&self, broker: &BrokerAt) -> Result<bool> {
        Ok(matches!(
            self.abilities(&broker.address).await?.kind,
            ServerKind::Apache4 | ServerKind::Apache5
        ))
    }

    /// Ends the open `transactions` on `broker`, and waits until it has recorded that.
    pub async fn decide(
        &self,
        broker: &BrokerAt,
        transactions: &[Transaction],
        decision: Decision,
    ) -> Result<(), Failure> {
        let ids = BTreeSet::from_iter(transactions.iter().map(Transaction::id));
        let decides_twice = self.decides_twice(broker).await?;
        // The copy of each transaction that the last request has named.
        let mut decided = BTreeMap::new();
        let mut deadline = Instant::now() + RECORDED_WITHIN;
        loop {
            let open = self.still_open(broker, &ids).await?;
            let Some(first) = open.first() else { break };
            if Instant::now() >= deadline {
                let id = &first.msg_id;
                return Err(Failure::because(format!(
                    "{} has accepted the decision, but {id} is still open",
                    broker.name
                )));
            }
            if decided.is_empty() {
                self.check_sole_decider(broker, &open).await?;
            }

            for transaction in &open {
                let copy = transaction.copy.physical_offset;
                let earlier = decided.insert(transaction.id(), copy);
                if earlier == Some(copy) {
                    continue;
                }
                // A check has stored a new copy after a decision. A rollback closes it without a delivery.
                let is_delivered =
                    decides_twice && (earlier.is_some() || self.is_delivered(transaction).await?);
                self.end_transaction(
                    broker,
                    transaction,
                    if is_delivered { Decision::Rollback } else { decision },
                )
                .await?;
                deadline = Instant::now() + RECORDED_WITHIN;
            }
            tokio::time::sleep(PAUSE).await;
        }

        // A producer may have decided otherwise since the transactions were listed.
        let is_doubtful =
            |transaction: &&Transaction| decides_twice || !decided.contains_key(&transaction.id());
        ClusterHandle::of_broker(self.clone(), broker).until_dispatched(&broker.name).await?;
        for transaction in transactions.iter().filter(is_doubtful) {
            let is_delivered = self.is_delivered(transaction).await?;
            if is_delivered != (decision == Decision::Commit) {
                let end =
                    if is_delivered { "was committed" } else { "was rolled back or given up" };
                return Err(Failure::because(format!(
                    "transaction {} {end} before this decision",
                    transaction.msg_id
                )));
            }
        }
        Ok(())
    }

    async fn still_open(
        &self,
        broker: &BrokerAt,
        ids: &BTreeSet<TransactionId>,
    ) -> Result<Vec<Transaction>> {
        let is_wanted = |transaction: &Transaction| ids.contains(&transaction.id());
        Ok(self.open_transactions_on(broker, &is_wanted, ids.len()).await?.into_list())
    }

    async fn is_delivered(&self, transaction: &Transaction) -> Result<bool> {
        Ok(!self.copies_of(transaction, transaction.topic.clone()).await?.is_empty())
    }

    async fn copies_of(
        &self,
        transaction: &Transaction,
        topic: TopicName,
    ) -> Result<Vec<ReceivedMessage>> {
        let admin = self.for_auxiliary_query();
        let (copies, mut errors) = admin.with_unique_id(vec![topic], &transaction.msg_id).await;
        match errors.pop() {
            None | Some(ClientError::NoRoute { .. }) => Ok(copies),
            Some(error) => Err(error),
        }
    }

    async fn end_transaction(
        &self,
        broker: &BrokerAt,
        transaction: &Transaction,
        decision: Decision,
    ) -> Result<()> {
        let header = EndTransactionHeader {
            producer_group: transaction.producer_group.clone(),
            tran_state_table_offset: transaction.copy.queue_offset,
            commit_log_offset: transaction.copy.physical_offset,
            commit_or_rollback: match decision {
                Decision::Commit => sys_flag::TRANSACTION_COMMIT,
                Decision::Rollback => sys_flag::TRANSACTION_ROLLBACK,
            },
            // Apache 5 accepts a late decision only as the response to a check.
            from_transaction_check: true,
            msg_id: transaction.msg_id.clone(),
            transaction_id: Some(transaction.msg_id.clone()),
        };
        let request = with_field(
            Request::with_header(RequestCode::EndTransaction, &header),
            BY_OPERATOR,
            true,
        );
        self.ask_about(broker, transaction, request).await
    }

    async fn ask_about(
        &self,
        broker: &BrokerAt,
        transaction: &Transaction,
        request: Request,
    ) -> Result<()> {
        // RocketMQ 5 checks the rights for this topic.
        let request = for_broker(with_field(request, "topic", &transaction.topic), &broker.name);
        self.session().ask(&broker.address, Some(&broker.name), &request).await.map(drop)
    }

    /// Lets `broker` check the given-up `transactions` again, and marks them, so that they are no longer listed.
    pub async fn recheck(
        &self,
        broker: &BrokerAt,
        transactions: &[Transaction],
    ) -> Result<(), Failure> {
        // An interrupted run has opened some without marking them. A second copy would be delivered too.
        let closed = self.not_reopened(broker, transactions).await?;
        let sending = async {
            for transaction in &closed {
                let msg_id = Some(transaction.copy.offset_msg_id.clone());
                let header = ResumeCheckHalfMessageHeader { msg_id };
                let request = Request::with_header(RequestCode::ResumeCheckHalfMessage, &header);
                self.ask_about(broker, transaction, request).await?;
            }
            Ok::<_, ClientError>(())
        };
        let sent = sending.await;

        let cluster = ClusterHandle::of_broker(self.clone(), broker);
        let checking = async {
            cluster.until_dispatched(&broker.name).await?;
            self.not_reopened(broker, &closed).await
        };
        let left = match checking.await {
            Ok(left) => left,
            // The failure of the send is the cause.
            Err(error) => return Err(sent.err().unwrap_or(error).into()),
        };
        let left_ids = BTreeSet::from_iter(left.iter().map(Transaction::id));
        let queue = given_up_queue(broker);
        let mut marks = self.handled_letters(&queue, cluster.ends(&queue).await?).await?;
        for transaction in transactions.iter().filter(|it| !left_ids.contains(&it.id())) {
            marks.add(transaction.copy.queue_offset, transaction.copy.stored);
        }
        let stored = self.store_handled(&queue, &mut marks).await;
        sent?;
        if let Some(Transaction { msg_id, .. }) = left.first() {
            let name = &broker.name;
            return Err(Failure::because(format!(
                "{name} has accepted the request, but {msg_id} is not open"
            )));
        }
        stored?.map_or(Ok(()), Err)
    }

    /// Those of the given-up `transactions` that have not been open since.
    async fn not_reopened(
        &self,
        broker: &BrokerAt,
        transactions: &[Transaction],
    ) -> Result<Vec<Transaction>> {
        let reopened = |transaction: &Transaction| {
            Transaction { state: TransactionState::Open, ..transaction.clone() }.id()
        };
        let open = self.still_open(broker, &transactions.iter().map(reopened).collect()).await?;
        let open = BTreeSet::from_iter(open.iter().map(Transaction::id));

        let mut closed = Vec::new();
        for transaction in transactions.iter().filter(|it| !open.contains(&reopened(it))) {
            // A producer may have decided it at once.
            let halves = self.copies_of(transaction, HALF_TOPIC.into()).await?;
            let is_later = |half: &ReceivedMessage| {
                // A retry of the producer can have left the same id on another broker.
                half.store_host == transaction.copy.store_host
                    && half.store_timestamp >= transaction.copy.stored
                    && half.physical_offset > transaction.copy.physical_offset
            };
            if !halves.iter().any(is_later) && !self.is_delivered(transaction).await? {
                closed.push(transaction.clone());
            }
        }
        Ok(closed)
    }
}
