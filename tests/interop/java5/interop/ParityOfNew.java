package interop;

import static interop.Check.check;
import static interop.Check.equal;
import static interop.Check.require;
import static interop.Check.until;

import interop.Env.Received;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.List;
import org.apache.rocketmq.client.producer.SendResult;
import org.apache.rocketmq.common.TopicConfig;
import org.apache.rocketmq.common.message.Message;
import org.apache.rocketmq.remoting.protocol.subscription.SubscriptionGroupConfig;

/** The commands and options that mqadmin has since RocketMQ 5, as far as rmq's brokers have their features. */
final class ParityOfNew extends Comparison {
    private static final String POLICY = "{\"type\":\"EXPONENTIAL\",\"exponentialRetryPolicy\":{\"initial\":7000,\"max\":60000,\"multiplier\":3}}";

    private ParityOfNew(Env env) {
        super(env);
    }

    static void run(Env env) throws Exception {
        ParityOfNew parity = new ParityOfNew(env);
        parity.settings();
        parity.lists();
        parity.messages();
        parity.popGroup();
        parity.brokers();
    }

    static void runUsers(Env env) {
        new ParityOfNew(env).users();
    }

    private void settings() {
        each("updateTopic -c " + env.cluster + " -t %s -a +message.type=FIFO");
        each("updateSubGroup -c " + env.cluster + " -g %s -o true -p " + POLICY + " --attributes +priority.factor=50");
        each("getConsumerConfig -g %s");
        check("updateSubGroup keeps the settings of RocketMQ 5 that it does not name", () -> {
            String group = env.name("parity_ours");
            succeeds("updateSubGroup -c " + env.cluster + " -g " + group + " -r 3");
            SubscriptionGroupConfig kept = env.admin.examineSubscriptionGroupConfig(env.address, group);
            equal(List.of(3, true, 7000L, "50"), List.of(kept.getRetryMaxTimes(), kept.isConsumeMessageOrderly(),
                kept.getGroupRetryPolicy().getExponentialRetryPolicy().getInitial(), kept.getAttributes().get("priority.factor")), "settings");
        });
        each("updateSubGroup -b " + env.address + " -g=%s -r 16 -o false -p {\"customizedRetryPolicy\":{\"next\":[1000,5000]}} --attr=-priority.factor");
        each("getConsumerConfig -g %s");
        each("setConsumeMode -c " + env.cluster + " -t %1$s -g %1$s -m POP");
        each("setConsumeMode -b " + env.address + " -t %1$s -g %1$s -m PULL");
    }

    private void lists() throws Exception {
        Path folder = Files.createTempDirectory(Path.of(""), "lists");
        for (String name : List.of(env.name("parity_theirs"), env.name("parity_ours"))) {
            Files.writeString(folder.resolve(name + ".topics"), "[{\"topicName\":\"" + name + "L\",\"readQueueNums\":3,\"writeQueueNums\":2,\"topicFilterType\":\"MULTI_TAG\","
                + "\"attributes\":{\"+message.type\":\"DELAY\"}}]");
            Files.writeString(folder.resolve(name + ".groups"), "[{\"groupName\":\"" + name + "L\",\"retryMaxTimes\":5,\"groupRetryPolicy\":" + POLICY + "}]");
        }
        each("updateTopicList -b " + env.address + " -f " + folder + "/%s.topics");
        until("the routes", () -> env.routed(env.name("parity_theirs") + "L") && env.routed(env.name("parity_ours") + "L"));
        each("topicRoute -t %sL");
        each("updateSubGroupList -b " + env.address + " -f " + folder + "/%s.groups");
        each("getConsumerConfig -g %sL");
        check("rmq topic update keeps the settings that it does not name", () -> {
            String topic = env.name("parity_ours") + "L";
            TopicConfig expected = env.admin.examineTopicConfig(env.address, topic);
            expected.setWriteQueueNums(3);
            rmq("topic update " + topic + " -w 3");
            equal(expected.toString(), env.admin.examineTopicConfig(env.address, topic).toString(), "settings");
        });
    }

    private void messages() throws Exception {
        String topic = env.topic("parity_new", 2);
        SendResult sent = env.producer.send(new Message(topic, "TagN", "keyN", "消息".getBytes("GBK")), env.queue(topic, 0));
        for (int id : List.of(0, 0, 1)) env.producer.send(new Message(topic, "TagO", "keyO", Env.bytes("other")), env.queue(topic, id));
        until("the keys in the index", () -> Querying.found(env, topic, "keyO", 0, Long.MAX_VALUE).size() == 3);
        long now = System.currentTimeMillis();
        String of = " -t " + topic + " -c " + env.cluster;
        same("topicStatus" + of);
        same("queryMsgById" + of + " -f GBK -i " + sent.getOffsetMsgId());
        same("queryMsgById" + of + " -i " + sent.getMsgId());
        same("queryMsgByKey" + of + " -k keyO -m 2 -b 1 -e " + (now + 60_000));
        same("queryMsgByKey -t " + topic + " -k TagN -p T");
        same("queryMsgByUniqueKey" + of + " -i " + sent.getMsgId() + " -s 1 -e " + (now + 60_000));
        same("queryMsgByOffset -t " + topic + " -b " + env.broker + " -i 0 -o 0 -f GBK");
        same("printMsg -t " + topic + " -c GBK");
        same("printMsg -t " + topic + " -c GBK -b 1 -e " + (now + 60_000));
        failure("queryMsgByKey -t " + topic + " -k keyN -b " + (now + 60_000));
        each("updateSubGroup -c " + env.cluster + " -g %sR");
        each("skipAccumulatedMessage -g %sR" + of);
        each("resetOffsetByTime -g %sR -t " + topic + " -s 0 -b " + env.address + " -q 0 -o 2");
        each("consumerProgress -g %sR" + of);
        each("resetOffsetByTime -g %sR -s 0" + of);
        each("consumerProgress -g %sR -t " + topic);
    }

    /** On Apache, such a group has no ordinary retry topic. */
    private void popGroup() throws Exception {
        String topic = env.topic("parity_pop", 1);
        String group = Popping.group(env, "parity_pop", topic);
        env.send(topic, "Tag", 2);
        try (Received r = Popping.member(env, group, topic)) {
            r.await(2);
            env.committed(group, topic, 1, 2);
            shape("consumerStatus -g " + group + " -i " + r.consumer.buildMQClientId());
            // The member commits the offset of its retry queue only after some seconds. Until then, rmq asks it only with --force.
            check("rmq group running-info shows a member that pops", () -> require(rmq("group running-info --force " + group).contains(topic), "no row of " + topic));
        }
        same("consumerProgress -g " + group + " -t " + topic);
    }

    private void brokers() {
        shape("clusterList -c " + env.cluster);
        same("updateBrokerConfig -c " + env.cluster + " -a true -k defaultQueryMaxNum -v 32");
        shape("haStatus -b " + env.address);
        shape("haStatus -c " + env.cluster);
    }

    private void users() {
        String broker = " -b " + env.address;
        String cluster = " -c " + env.cluster;
        each("createUser" + broker + " -u %s -p secret-one");
        each("createUser" + cluster + " -u %sS -p secret-two -t Super");
        each("updateUser" + cluster + " -u %s -p secret-three");
        each("updateUser" + broker + " -u %sS -s disable");
        each("getUser" + broker + " -u %s");
        each("getUser" + cluster + " -u %sS");
        each("listUser" + broker + " -f %s");
        same("listUser" + cluster);
        each("createAcl" + broker + " -s User:%s -r Topic:Orders*,Group:shop -a Pub,Sub -d Allow");
        each("updateAcl" + cluster + " -s User:%s -r Topic:Orders* -a Pub -d Deny -i 10.0.0.0/8,127.0.0.1");
        each("getAcl" + broker + " -s User:%s");
        same("listAcl" + cluster);
        each("listAcl" + broker + " -s %s -r Orders");
        each("copyUser -f " + env.address + " -t " + env.address + " -u %s");
        same("copyAcl -f " + env.address + " -t " + env.address);
        each("deleteAcl" + broker + " -s User:%s -r Group:shop");
        each("getAcl" + cluster + " -s User:%s");
        failure("createUser" + broker + " -u " + env.name("parity_ours") + " -p secret-four");
        failure("createAcl" + broker + " -s User:nobody -r Topic:Orders -a Pub -d Allow");
        each("deleteAcl" + cluster + " -s User:%s");
        each("deleteUser" + cluster + " -u %s");
        each("listUser" + broker + " -f %s");
    }
}
