//! The rows of rmq's own commands.

use crate::outcomes::case::Dependence::*;
use crate::outcomes::case::{Case, rmq};
use crate::outcomes::cluster::Extra::*;

const BACKUP: &str = "backup create orders.rmq -c Test -t Orders";
const RESTORE: &str = "backup restore orders.rmq -c Test --patience 3s --rename Orders=Copy \
    --rename-group billing=copy --rename-group audit=copy2";
const MIRROR: &str =
    "mirror --from $namesrv --to $target -t Orders --finish --idle 100ms --patience 15s";

pub fn changes() -> Vec<Case> {
    [copies(), servers(), messages(), topics(), groups(), rights()].concat()
}

fn copies() -> Vec<Case> {
    vec![
        rmq(MIRROR)
            .with(Target)
            .stores("broker-t message Orders order-{a,b}-{0,1}-{0,1,2}")
            .stores("broker-t message %DLQ%billing dead-{a,b}-{0,1}")
            .stores("broker-t timer Orders later-{a,b}")
            .sets("broker-t offset Orders@billing {0,1,2,3}", 1)
            .sets("broker-t offset Orders@audit {0,1,2,3}", 3)
            .sets("broker-t group {billing,audit} retryMaxTimes", 5)
            .may_change("broker-t {topic,route,group,offset} *{Orders,billing,audit}*"),
        rmq(&format!("{MIRROR} --allow-partial"))
            .with(Target)
            .broker_b(Waived)
            .stores("broker-t message Orders order-a-{0,1}-{0,1,2}")
            .may_change("broker-t *{Orders,billing,audit}*"),
        rmq(RESTORE)
            .after(BACKUP)
            .stores("broker-a message Copy order-a-{0,1}-{0,1,2}")
            .stores("broker-b message Copy order-b-{0,1}-{0,1,2}")
            .stores("broker-* message %DLQ%copy dead-{a,b}-{0,1}")
            .stores("broker-* timer Copy later-{a,b}")
            .sets("broker-{a,b} offset Copy@copy {0,1}", 1)
            .sets("broker-{a,b} offset Copy@copy2 {0,1}", 3)
            .sets("broker-{a,b} group {copy,copy2} retryMaxTimes", 5)
            .may_change("broker-{a,b} {topic,route,group,offset} *{Copy,copy}*"),
        rmq("apply -f cluster.yaml -c Test")
            .sets("broker-{a,b} {topic,route} Fresh *QueueNums", 3)
            .sets("broker-{a,b} group fresh retryMaxTimes", 4)
            .may_change("broker-{a,b} *{Fresh,fresh} *"),
        rmq("apply -f one-group.yaml -c Test --prune")
            .removes("broker-{a,b} {group ,offset Orders@}{billing,audit} *")
            .may_change("broker-{a,b} *{fresh,%RETRY%billing}*"),
    ]
}

fn servers() -> Vec<Case> {
    vec![
        rmq("broker retire broker-b --idle 100ms --patience 60s --move billing")
            .sets("broker-b config brokerPermission", 4)
            .stores("broker-a message %RETRY%billing order-b-{0,1}-{1,2}")
            .stores("broker-a message %DLQ%billing dead-b-{0,1}")
            .stores("broker-a timer Orders later-b")
            .removes("broker-b timer Orders later-b")
            .sets("broker-b offset Orders@billing {0,1}", 3)
            .sets("broker-b offset %DLQ%billing@TOOLS_CONSUMER 0", 2)
            .sets("namesrv retired broker-b", true)
            // A renamed broker keeps the topic of its former name, which moves like any other.
            .may_change("broker-a {topic,route} 3f2a9c81 *")
            .may_change("broker-b route *"),
        rmq("broker drain broker-b")
            .sets("broker-b {config brokerPermission,route * perm}", 4)
            // Like Apache's, a read-only broker registers its topics without their flags.
            .may_change("broker-b route * topicSysFlag"),
        rmq("broker join broker-c")
            .with(NewMaster)
            .sets("broker-c {topic,route} Orders *QueueNums", 2)
            .sets("broker-c group {billing,audit} retryMaxTimes", 5)
            .sets("broker-c offset Orders@{billing,audit} {0,1}", 0)
            .may_change("broker-c *{Orders,billing,audit}*"),
        rmq("broker forget broker-c")
            .with(DeadMaster)
            .broker_b(Irrelevant)
            .removes("namesrv expects broker-c"),
        rmq("broker config set fileReservedTime=90 -c Test")
            .sets("broker-{a,b} config fileReservedTime", 90),
        rmq("broker config set fileReservedTime=90 -b broker-a")
            .broker_b(Irrelevant)
            .sets("broker-a config fileReservedTime", 90),
        // A broker whose topics have just changed may register again, which ends the effect.
        rmq("broker wipe-write broker-c")
            .with(NewMaster)
            .broker_b(Irrelevant)
            .sets("broker-c route * perm", 5),
        rmq("broker add-write broker-c")
            .with(NewMaster)
            .after("broker wipe-write broker-c")
            .broker_b(Irrelevant)
            .sets("broker-c route * perm", 7),
        rmq("broker clean unused-topics -c Test")
            .sets("broker-{a,b} trigger CLEAN_UNUSED_TOPIC", "done"),
        rmq("broker scrub -c Test")
            .sets("broker-{a,b} trigger SCRUB_STORE", "done")
            .may_change("slave-b trigger SCRUB_STORE"),
        rmq("cluster align -c Test")
            .after("topic update Orders -b broker-a --queues 3")
            .sets("broker-b {topic,route} Orders *QueueNums", 3)
            .may_change("broker-b offset Orders@* 2"),
        rmq("namesrv-config set orderMessageEnable=true")
            .broker_b(Irrelevant)
            .sets("namesrv config orderMessageEnable", true),
        rmq("kv put shop colour blue").broker_b(Irrelevant).sets("namesrv kv shop colour", "blue"),
        rmq("kv delete shop colour").broker_b(Irrelevant).removes("namesrv kv shop colour"),
    ]
}

fn messages() -> Vec<Case> {
    vec![
        rmq("produce Orders new-%i --count 4")
            .client()
            .broker_b(Avoidable)
            .stores("broker-* message Orders new-{1,2,3,4}"),
        rmq("consume Orders -g billing --exit-at-end")
            .client()
            .prints("order-{a,b}-{0,1}-{1,2}")
            .sets("broker-{a,b} offset Orders@billing {0,1}", 3),
        rmq("message resend #order-b-0-0 -t Orders --to Solo")
            .client()
            .stores("broker-a message Solo order-b-0-0"),
        rmq("replay Orders --to Solo --speed max")
            .client()
            .stores("broker-a message Solo order-{a,b}-{0,1}-{0,1,2}"),
        rmq("fault add deliver --topic Orders --duplicate -c Test")
            .sets("broker-{a,b} fault Orders effect kind", "duplicate")
            .may_change("broker-{a,b} fault Orders *"),
        rmq("fault clear -c Test")
            .after("fault add deliver --topic Orders --duplicate -c Test")
            .removes("broker-{a,b} fault Orders *"),
        rmq("fast-forward 3h -c Test")
            .sets("broker-{a,b} trigger FAST_FORWARD", "done")
            .stores("broker-a message Orders later-a")
            .stores("broker-b message Orders later-b"),
        rmq("message recall #later-a #later-b -c Test").removes("broker-{a,b} timer Orders *"),
        rmq("transaction commit --all -c Test")
            .with(Transactions)
            .removes("broker-{a,b} transaction *")
            .stores("broker-* message Payments pay-{a,b}"),
        rmq("transaction rollback #pay-a #pay-b -c Test")
            .with(Transactions)
            .removes("broker-{a,b} transaction *"),
        rmq("transaction recheck --all -c Test")
            .with(GivenUp)
            .sets("broker-a transaction pay-a", 1)
            .sets("broker-b transaction pay-b", 1)
            .sets("broker-{a,b} offset TRANS_CHECK_MAX_TIME_TOPIC@TOOLS_CONSUMER 0", 1),
        rmq("dlq resend billing --all")
            .stores("broker-* message %RETRY%billing dead-{a,b}-{0,1}")
            .sets("broker-{a,b} offset %DLQ%billing@TOOLS_CONSUMER 0", 2),
        rmq("dlq discard billing --all")
            .sets("broker-{a,b} offset %DLQ%billing@TOOLS_CONSUMER 0", 2),
        rmq("bench produce Solo --count 2 --warm-up 0s --connections 1 --window 1")
            .client()
            .broker_b(Irrelevant)
            .may_change("broker-a message Solo *"),
        rmq("bench latency Solo --count 2 --warm-up 0s")
            .client()
            .broker_b(Irrelevant)
            .may_change("broker-a message Solo *"),
    ]
}

fn topics() -> Vec<Case> {
    vec![
        rmq("topic create Fresh -c Test --queues 3 --retention 1d")
            .sets("broker-{a,b} {topic,route} Fresh *QueueNums", 3)
            .sets("broker-{a,b} topic Fresh attributes rmq.retention", "1d")
            .may_change("broker-{a,b} {topic,route} Fresh *"),
        rmq("topic create Orders -c Test --update --retention 1d")
            .sets("broker-{a,b} topic Orders attributes rmq.retention", "1d"),
        rmq("topic update Orders -c Test --queues 3")
            .sets("broker-{a,b} {topic,route} Orders *QueueNums", 3)
            .may_change("broker-{a,b} offset Orders@* 2"),
        rmq("topic update Solo --queues 3")
            .broker_b(Irrelevant)
            .sets("broker-a {topic,route} Solo *QueueNums", 3),
        rmq("topic perm Orders r -c Test").sets("broker-{a,b} {topic,route} Orders perm", 4),
        rmq("topic order Orders --set broker-a:2")
            .after("namesrv-config set orderMessageEnable=true")
            .broker_b(Irrelevant)
            .sets("namesrv kv ORDER_TOPIC_CONFIG Orders", "broker-a:2")
            .may_change("broker-* topic Orders order"),
        rmq("topic retention Orders 1d -c Test")
            .sets("broker-{a,b} topic Orders attributes rmq.retention", "1d"),
        rmq("topic purge Orders -c Test")
            .removes("broker-{a,b} message Orders *")
            .may_change("broker-{a,b} {offset Orders@billing,timer Orders} *"),
        rmq("topic delete Orders -c Test")
            .removes("broker-{a,b} {topic,route,message} Orders *")
            .may_change("broker-{a,b} {offset,timer} Orders*"),
        rmq("limit set topic Orders --send-messages 500 -c Test")
            .sets("broker-{a,b} topic Orders attributes rmq.limit.sendMessages", 500),
    ]
}

fn groups() -> Vec<Case> {
    vec![
        rmq("group create fresh -c Test --retries 4")
            .sets("broker-{a,b} group fresh retryMaxTimes", 4)
            .may_change("broker-{a,b} *fresh *"),
        rmq("group create billing -c Test --update --retries 4")
            .sets("broker-{a,b} group billing retryMaxTimes", 4),
        rmq("group update billing -c Test --retries 4")
            .sets("broker-{a,b} group billing retryMaxTimes", 4),
        rmq("group delete billing -c Test")
            .removes("broker-{a,b} {group billing,offset *@billing} *"),
        rmq("group delete billing -c Test --keep-offsets").removes("broker-{a,b} group billing *"),
        rmq("group delete billing -c Test --offsets --topics")
            .removes("broker-{a,b} {group,offset,topic,route,message} *billing *"),
        rmq("group keep billing -c Test")
            .sets("broker-{a,b} group billing attributes rmq.keepUnread", "*"),
        rmq("group acknowledge billing")
            .with(Losses)
            .sets("broker-{a,b} loss Orders@billing 1 acknowledged", true),
        rmq("group unblock billing -t Orders -b broker-b --queue 0 --offset 1 --force")
            .stores("broker-b message %DLQ%billing order-b-0-1")
            .sets("broker-b offset Orders@billing 0", 2),
        rmq("offset reset billing Orders --to first")
            .sets("broker-{a,b} offset Orders@billing {0,1}", 0),
        rmq("offset reset billing Orders --shift-by 1")
            .not_repeatable()
            .sets("broker-{a,b} offset Orders@billing {0,1}", 2),
        rmq("offset reset billing Orders --to @2 -b broker-a --queue 1")
            .broker_b(Irrelevant)
            .sets("broker-a offset Orders@billing 1", 2),
        rmq("offset skip billing Orders").sets("broker-{a,b} offset Orders@billing {0,1}", 3),
        rmq("offset clone billing audit Orders").sets("broker-{a,b} offset Orders@audit {0,1}", 1),
    ]
}

fn rights() -> Vec<Case> {
    vec![
        rmq("acl set shop-app -c Test --topic Solo=SUB")
            .with(Accounts)
            .sets("broker-{a,b} account shop-app topicPerms Solo=SUB", "listed"),
        rmq("acl set alice -c Test --secret new-secret --allow Topic:Solo=Sub")
            .with(Users)
            .sets("broker-{a,b} user alice password", "new-secret")
            .sets("broker-{a,b} right User:alice Topic:Solo actions Sub", "listed")
            .may_change("broker-{a,b} right User:alice Topic:Solo *"),
        rmq("acl delete shop-app -c Test")
            .with(Accounts)
            .removes("broker-{a,b} account shop-app *"),
        rmq("acl delete alice -c Test").with(Users).removes("broker-{a,b} *alice *"),
        rmq("acl copy --from $broker-p -c Test")
            .with(Users)
            .sets("broker-{a,b} user paul password", "old-secret")
            .sets("broker-{a,b} right User:paul Topic:Orders actions Pub", "listed")
            .may_change("broker-{a,b} *paul *"),
        rmq("acl white-list set 127.0.0.1 127.0.0.9 -c Test")
            .with(Accounts)
            .sets("broker-{a,b} white-list 127.0.0.9", "listed")
            .removes("broker-{a,b} white-list 127.0.0.8"),
    ]
}

pub fn views() -> Vec<Case> {
    vec![
        rmq("namesrv-config get").broker_b(Irrelevant),
        rmq("kv list shop").broker_b(Irrelevant),
        rmq("kv get shop colour").broker_b(Irrelevant),
        rmq("cluster list --cluster Test"),
        rmq("cluster health --cluster Test"),
        rmq("broker list -c Test").broker_b(Reported),
        rmq("broker status -c Test"),
        rmq("broker status -b broker-a").broker_b(Irrelevant),
        rmq("broker config get -c Test"),
        rmq("broker consume-stats -c Test"),
        rmq("broker producers -c Test"),
        rmq("consume Orders --exit-at-end").prints("order-{a,b}-{0,1}-{0,1,2}"),
        rmq("consume Solo --exit-at-end").broker_b(Irrelevant),
        rmq("bench consume Solo --count 1 --warm-up 0s").broker_b(Irrelevant),
        rmq("message get #order-b-0-0 -t Orders"),
        rmq("message by-key Orders key"),
        rmq("message by-offset Orders broker-a 0 0").broker_b(Irrelevant),
        rmq("message by-offset Orders broker-b 0 0"),
        rmq("message list Orders"),
        rmq("message browse Orders"),
        rmq("message consume-directly #order-b-0-0 -t Orders -g audit").with(Clients),
        rmq("message trace #order-b-0-0").with(Clients),
        rmq("message timeline key -t Orders"),
        rmq("message waiting -c Test"),
        rmq("transaction list -c Test -o name").with(Transactions),
        rmq("events --topic Orders"),
        rmq("dlq list"),
        rmq("dlq list billing"),
        rmq("dlq export billing"),
        rmq("find #order-b-0-0"),
        rmq("topic list").broker_b(Replaceable),
        rmq("topic list --usage"),
        rmq("topic route Orders").broker_b(Reported),
        rmq("topic status Orders"),
        rmq("topic status Solo").broker_b(Irrelevant),
        rmq("topic status Ledger").broker_b(Irrelevant),
        rmq("topic describe Orders"),
        rmq("topic clusters Orders").broker_b(Replaceable),
        rmq("topic sizes -c Test"),
        rmq("topic analyze Orders"),
        rmq("topic analyze Solo").broker_b(Irrelevant),
        rmq("group list"),
        rmq("group lag"),
        rmq("group lag audit --max-lag 0"),
        rmq("group describe billing"),
        rmq("group progress billing"),
        rmq("group clients audit").with(Clients).broker_b(Replaceable),
        rmq("group running-info audit").with(Clients).broker_b(Replaceable),
        rmq("group losses"),
        rmq("limit list -c Test"),
        rmq("fault list -c Test").after("fault add deliver --topic Orders --duplicate -c Test"),
        rmq("client list").with(Clients),
        rmq("offset show billing Orders"),
        rmq("stats"),
        rmq("acl list -c Test"),
        rmq("acl show shop-app -c Test").with(Accounts),
        rmq("acl white-list get -c Test"),
        rmq("acl versions -c Test"),
        rmq("export cluster -c Test"),
        rmq("export metadata -c Test"),
        rmq("export configs -c Test"),
        rmq("export metrics -c Test"),
        rmq("apply -f cluster.yaml -c Test --check").after("apply -f cluster.yaml -c Test"),
        rmq("backup create all.rmq -c Test --patience 3s"),
        rmq("backup create part.rmq -c Test --patience 3s --allow-partial").broker_b(Waived),
        rmq("backup create prod.rmq -c Prod --patience 3s").broker_b(Irrelevant),
        rmq("compare orders.rmq -c Test --full --patience 3s").after(BACKUP),
        rmq("compare --from $namesrv --to $target -t Orders --full --patience 3s")
            .with(Target)
            .after(MIRROR),
        rmq("compare --from $namesrv --to $target -t Orders --patience 3s --allow-partial")
            .with(Target)
            .after(MIRROR)
            .broker_b(Waived),
        rmq("doctor").broker_b(Reported),
        rmq("doctor route Orders").broker_b(Reported),
    ]
}
