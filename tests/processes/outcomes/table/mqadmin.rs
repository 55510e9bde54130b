//! The rows of `rmq mqadmin`.

use crate::outcomes::case::Dependence::*;
use crate::outcomes::case::{Case, mqadmin};
use crate::outcomes::cluster::Extra::*;

pub fn changes() -> Vec<Case> {
    [servers(), topics(), groups(), rights()].concat()
}

fn servers() -> Vec<Case> {
    vec![
        mqadmin("updateBrokerConfig -c Test -k fileReservedTime -v 90")
            .sets("broker-{a,b} config fileReservedTime", 90),
        mqadmin("updateNamesrvConfig -k orderMessageEnable -v true")
            .broker_b(Irrelevant)
            .sets("namesrv config orderMessageEnable", true),
        mqadmin("updateKvConfig -s shop -k colour -v blue")
            .broker_b(Irrelevant)
            .sets("namesrv kv shop colour", "blue"),
        mqadmin("deleteKvConfig -s shop -k colour")
            .broker_b(Irrelevant)
            .removes("namesrv kv shop colour"),
        // A broker whose topics have just changed may register again, which ends the effect.
        mqadmin("wipeWritePerm -b broker-c")
            .with(NewMaster)
            .broker_b(Irrelevant)
            .sets("broker-c route * perm", 5),
        mqadmin("addWritePerm -b broker-c")
            .with(NewMaster)
            .after("broker wipe-write broker-c")
            .broker_b(Irrelevant)
            .sets("broker-c route * perm", 6),
        mqadmin("cleanExpiredCQ -c Test")
            .sets("broker-{a,b} trigger CLEAN_EXPIRED_CONSUMEQUEUE", "done"),
        mqadmin("deleteExpiredCommitLog -c Test")
            .sets("broker-{a,b} trigger DELETE_EXPIRED_COMMITLOG", "done"),
        mqadmin("cleanUnusedTopic -c Test").sets("broker-{a,b} trigger CLEAN_UNUSED_TOPIC", "done"),
    ]
}

fn topics() -> Vec<Case> {
    vec![
        mqadmin("updateTopic -c Test -t Orders -r 3 -w 3")
            .sets("broker-{a,b} {topic,route} Orders *QueueNums", 3)
            .may_change("broker-{a,b} offset Orders@* 2"),
        mqadmin("updateTopic -c Test -t Orders -p 4")
            .sets("broker-{a,b} {topic,route} Orders perm", 4),
        mqadmin("updateTopic -b $broker-a -t Fresh -r 3 -w 3")
            .broker_b(Irrelevant)
            .sets("broker-a {topic,route} Fresh *QueueNums", 3)
            .may_change("broker-a {topic,route} Fresh *"),
        mqadmin("updateTopicList -c Test -f topics.json")
            .sets("broker-{a,b} {topic,route} Fresh *QueueNums", 3)
            .may_change("broker-{a,b} {topic,route} Fresh *"),
        mqadmin("updateTopicPerm -c Test -t Orders -p 4")
            .sets("broker-{a,b} {topic,route} Orders perm", 4),
        mqadmin("updateOrderConf -t Orders -m put -v broker-a:2")
            .broker_b(Irrelevant)
            .sets("namesrv kv ORDER_TOPIC_CONFIG Orders", "broker-a:2")
            .may_change("broker-* topic Orders order"),
        mqadmin("deleteTopic -c Test -t Orders")
            .removes("broker-{a,b} {topic,route,message} Orders *")
            .may_change("broker-{a,b} {offset,timer} Orders*"),
        mqadmin("sendMessage -t Solo -p new")
            .client()
            .broker_b(Irrelevant)
            .stores("broker-a message Solo new"),
        mqadmin("sendMsgStatus -b broker-a -c 1")
            .client()
            .broker_b(Irrelevant)
            .stores("broker-a message broker-a *"),
        mqadmin("checkMsgSendRT -t Solo -a 2")
            .client()
            .broker_b(Irrelevant)
            .may_change("broker-a message Solo *"),
    ]
}

fn groups() -> Vec<Case> {
    vec![
        mqadmin("updateSubGroup -c Test -g billing -r 4")
            .sets("broker-{a,b} group billing retryMaxTimes", 4),
        mqadmin("updateSubGroupList -c Test -f groups.json")
            .sets("broker-{a,b} group fresh retryMaxTimes", 4)
            .may_change("broker-{a,b} *fresh *"),
        mqadmin("deleteSubGroup -c Test -g billing -r true")
            .removes("broker-{a,b} {group,offset,topic,route,message} *billing *"),
        mqadmin("setConsumeMode -c Test -t Orders -g billing -m POP")
            .sets("broker-{a,b} mode Orders billing mode", "POP")
            .may_change("broker-{a,b} {mode Orders billing *,group billing popTopics Orders}"),
        mqadmin("resetOffsetByTime -g billing -t Orders -s 1000")
            .sets("broker-{a,b} offset Orders@billing {0,1}", 0),
        mqadmin("skipAccumulatedMessage -g billing -t Orders")
            .sets("broker-{a,b} offset Orders@billing {0,1}", 3),
        mqadmin("cloneGroupOffset -s billing -d audit -t Orders")
            .sets("broker-{a,b} offset Orders@audit {0,1}", 1),
        mqadmin("triggerLiteDispatch -p Chats -g chat")
            .with(LiteTopics)
            .sets("broker-{a,b} trigger TRIGGER_LITE_DISPATCH", "done"),
    ]
}

fn rights() -> Vec<Case> {
    vec![
        mqadmin("updateAclConfig -c Test -a shop-app -s new-secret -m true")
            .with(Accounts)
            .sets("broker-{a,b} account shop-app secretKey", "new-secret"),
        mqadmin("deleteAclConfig -c Test -a shop-app")
            .with(Accounts)
            .removes("broker-{a,b} account shop-app *"),
        mqadmin("updateGlobalWhiteAddr -c Test -g 127.0.0.1,127.0.0.9")
            .with(Accounts)
            .sets("broker-{a,b} white-list 127.0.0.9", "listed")
            .removes("broker-{a,b} white-list 127.0.0.8"),
        mqadmin("createUser -c Test -u carol -p new-secret")
            .with(Users)
            .sets("broker-{a,b} user carol password", "new-secret")
            .may_change("broker-{a,b} user carol *"),
        mqadmin("updateUser -c Test -u alice -p new-secret")
            .with(Users)
            .sets("broker-{a,b} user alice password", "new-secret"),
        mqadmin("deleteUser -c Test -u alice").with(Users).removes("broker-{a,b} *alice *"),
        mqadmin("copyUser -f $broker-p -t $broker-a")
            .with(Users)
            .broker_b(Irrelevant)
            .sets("broker-a user paul password", "old-secret")
            .may_change("broker-a user paul *"),
        mqadmin("createAcl -c Test -s User:alice -r Topic:Solo -a Sub -d Allow")
            .with(Users)
            .sets("broker-{a,b} right User:alice Topic:Solo actions Sub", "listed")
            .may_change("broker-{a,b} right User:alice Topic:Solo *"),
        mqadmin("updateAcl -c Test -s User:alice -r Topic:Orders -a Pub -d Deny")
            .with(Users)
            .sets("broker-{a,b} right User:alice Topic:Orders decision", "Deny"),
        mqadmin("deleteAcl -c Test -s User:alice")
            .with(Users)
            .removes("broker-{a,b} right User:alice *"),
        mqadmin("copyAcl -f $broker-p -t $broker-a")
            .with(Users)
            .after("mqadmin copyUser -f $broker-p -t $broker-a")
            .broker_b(Irrelevant)
            .sets("broker-a right User:paul Topic:Orders actions Pub", "listed")
            .may_change("broker-a right User:paul *"),
    ]
}

pub fn views() -> Vec<Case> {
    vec![
        mqadmin("getNamesrvConfig").broker_b(Irrelevant),
        mqadmin("clusterList -c Test"),
        mqadmin("brokerStatus -c Test"),
        mqadmin("getBrokerConfig -c Test"),
        mqadmin("haStatus -c Test"),
        mqadmin("brokerConsumeStats -b $broker-a").broker_b(Irrelevant),
        mqadmin("producer -b $broker-a").broker_b(Irrelevant),
        mqadmin("topicList").broker_b(Replaceable),
        mqadmin("topicRoute -t Orders").broker_b(Reported),
        mqadmin("topicStatus -t Orders"),
        mqadmin("topicStatus -t Solo").broker_b(Irrelevant),
        mqadmin("topicClusterList -t Orders").broker_b(Replaceable),
        mqadmin("allocateMQ -t Orders -i 127.0.0.1").broker_b(Replaceable).prints("broker-{a,b}"),
        mqadmin("statsAll"),
        mqadmin("queryMsgById -t Orders -i #order-b-0-0"),
        mqadmin("queryMsgByKey -t Orders -k key"),
        mqadmin("queryMsgByUniqueKey -t Orders -i #order-b-0-0"),
        mqadmin("queryMsgByOffset -t Orders -b broker-a -i 0 -o 0").broker_b(Irrelevant),
        mqadmin("queryMsgTraceById -i #order-b-0-0").with(Clients),
        mqadmin("queryCq -t Orders -q 0 -i 0 -b $broker-a").broker_b(Irrelevant),
        mqadmin("printMsg -t Orders"),
        mqadmin("printMsgByQueue -t Orders -a broker-a -i 0 -p true").broker_b(Irrelevant),
        mqadmin("consumeMessage -t Orders"),
        mqadmin("producerConnection -g shop -t Orders").with(Clients).broker_b(Replaceable),
        mqadmin("consumerConnection -g audit").with(Clients).broker_b(Replaceable),
        mqadmin("consumerStatus -g audit").with(Clients).broker_b(Replaceable),
        mqadmin("consumerProgress"),
        mqadmin("consumerProgress -g billing"),
        mqadmin("getConsumerConfig -g billing"),
        mqadmin("clusterAclConfigVersion -c Test"),
        mqadmin("getAclConfig -c Test"),
        mqadmin("getUser -c Test -u alice").with(Users).broker_b(Replaceable),
        mqadmin("listUser -c Test").with(Users).broker_b(Replaceable),
        mqadmin("getAcl -c Test -s User:alice").with(Users).broker_b(Replaceable),
        mqadmin("listAcl -c Test").with(Users).broker_b(Replaceable),
        mqadmin("exportMetadata -c Test -f export"),
        mqadmin("exportConfigs -c Test -f export"),
        mqadmin("exportMetrics -c Test -f export"),
        mqadmin("getBrokerLiteInfo -c Test").with(LiteTopics),
        mqadmin("getParentTopicInfo -p Chats").with(LiteTopics),
        mqadmin("getLiteTopicInfo -p Chats -l room").with(LiteTopics),
        mqadmin("getLiteGroupInfo -p Chats -g chat").with(LiteTopics),
    ]
}
