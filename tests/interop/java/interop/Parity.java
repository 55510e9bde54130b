package interop;

import static interop.Check.check;
import static interop.Check.equal;
import static interop.Check.require;
import static interop.Check.until;
import static interop.Env.FIVE;

import com.alibaba.fastjson.JSON;
import interop.Env.Received;
import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.ArrayList;
import java.util.List;
import java.util.function.Function;
import java.util.regex.Matcher;
import java.util.regex.Pattern;
import org.apache.rocketmq.client.consumer.DefaultMQPushConsumer;
import org.apache.rocketmq.client.consumer.listener.ConsumeConcurrentlyStatus;
import org.apache.rocketmq.client.consumer.listener.MessageListenerConcurrently;
import org.apache.rocketmq.client.exception.MQClientException;
import org.apache.rocketmq.client.producer.DefaultMQProducer;
import org.apache.rocketmq.client.producer.SendResult;
import org.apache.rocketmq.common.consumer.ConsumeFromWhere;
import org.apache.rocketmq.common.message.Message;
import org.apache.rocketmq.common.message.MessageExt;

/** The commands that mqadmin 4.9.7 and 5.5.0 both have. The class is compiled for each of them. */
final class Parity extends Comparison {
    private Parity(Env env) {
        super(env);
    }

    static void run(Env env) throws Exception {
        new Parity(env).run();
    }

    private void run() throws Exception {
        String topic = env.topic("parity", 2);
        SendResult sent = env.producer.send(new Message(topic, "TagP", "keyP", Env.bytes("body p")), env.queue(topic, 1));
        env.producer.send(new Message(topic, "TagQ", "keyQ keyR", Env.bytes("second")), env.queue(topic, 0));
        String gone = env.name("parity_gone");
        try (Received r = env.consumer(gone, topic, "*")) {
            r.await(2);
            env.committed(gone, topic, 2, 2);
        }
        env.producer.send(new Message(topic, "TagP", "keyS", Env.bytes("third")), env.queue(topic, 1));
        env.settled(topic, 2, 3);
        until("the keys in the index", () -> Querying.found(env, topic, "keyS", 0, System.currentTimeMillis() + 60_000).size() == 1);
        MessageExt stored = env.admin.viewMessage(topic, sent.getMsgId());
        String online = env.name("parity_online");
        try (Received r = env.consumer(online, topic, "TagP || TagQ")) {
            r.await(3);
            env.committed(online, topic, 2, 3);
            // First, because the broker counts only the last minute.
            figures(topic);
            topics(topic);
            messages(topic, sent, stored);
            groups(topic, online, gone);
            members(online, r.consumer);
            brokers();
            exports();
            nameServers();
        }
        // Not while the consumer runs: it would commit these messages at some moment between two commands that show its lag.
        shape("checkMsgSendRT -t " + topic + " -a 3");
        traces();
        offsets(topic, gone, stored);
        wrong(topic);
    }

    private void topics(String topic) {
        same("topicList");
        same("topicList -c");
        same("topicRoute -t " + topic);
        same("topicRoute -l -t " + topic);
        same("topicStatus -t " + topic);
        same("topicClusterList -t " + topic);
        each("updateTopic -b " + env.address + " -t %s -r 3 -w 3");
        each("updateTopicPerm -b " + env.address + " -t %s -p 4");
        each("updateTopicPerm -b " + env.address + " -t %s -p 4");
        each("updateTopicPerm -c " + env.cluster + " -t %s -p 6");
        each("updateTopic -c " + env.cluster + " -t %s -r 2 -w 2 -p 6 -o true");
        each("updateOrderConf -t %s -m get");
        each("updateOrderConf -t %s -m put -v " + env.broker + ":1");
        each("updateOrderConf -t %s -m delete");
        each("updateTopic -b" + env.address + " --topic=%s -r 8 -w 8 -o false -u true -s true");
        each("deleteTopic -c " + env.cluster + " -t %s");
    }

    private void figures(String topic) {
        check("what was stored is counted", () -> until("three messages of " + topic, () -> stored(topic) == 3));
        shape("statsAll");
        shape("statsAll -t " + topic);
        shape("statsAll -a -t " + topic);
        shape("statsAll -t " + topic + "_none");
    }

    private long stored(String topic) throws Exception {
        try {
            return env.admin.viewBrokerStatsData(env.address, "TOPIC_PUT_NUMS", topic).getStatsMinute().getSum();
        } catch (MQClientException none) {
            return 0;
        }
    }

    /** The way of a message, traced by clients into a topic of their own. */
    private void traces() throws Exception {
        String topic = env.topic("parity_traced", 1);
        String traces = env.topic("parity_traces", 1);
        DefaultMQProducer p = new DefaultMQProducer(env.name("parity_traced"), true, traces);
        DefaultMQPushConsumer c = new DefaultMQPushConsumer(env.name("parity_tracing"), true, traces);
        try {
            p.setNamesrvAddr(env.namesrv);
            p.setInstanceName(Env.instance());
            p.start();
            String id = p.send(new Message(topic, "Tag", "key", Env.bytes("traced"))).getMsgId();
            c.setNamesrvAddr(env.namesrv);
            c.setInstanceName(Env.instance());
            c.setConsumeFromWhere(ConsumeFromWhere.CONSUME_FROM_FIRST_OFFSET);
            c.subscribe(topic, "*");
            c.registerMessageListener((MessageListenerConcurrently) (messages, context) -> ConsumeConcurrentlyStatus.CONSUME_SUCCESS);
            c.start();
            String line = "queryMsgTraceById -t " + traces + " -i " + id;
            until("traces of sending and consuming", () -> theirs(line).out().contains("\nSub "));
            same(line);
            same(line.replace("queryMsgTraceById", "QueryMsgTraceById"));
        } finally {
            p.shutdown();
            c.shutdown();
        }
    }

    private void members(String online, DefaultMQPushConsumer member) throws Exception {
        String id = env.admin.examineConsumerConnectionInfo(online).getConnectionSet().iterator().next().getClientId();
        // A member may take its retry queue only at a later rebalance, which would change the output between two commands.
        until("the retry queue of " + online, () -> {
            var client = member.getDefaultMQPushConsumerImpl().getmQClientFactory();
            client.updateTopicRouteInfoFromNameServer();
            client.rebalanceImmediately();
            return env.admin.getConsumerRunningInfo(online, id, false).getMqTable().keySet().stream().anyMatch(queue -> queue.getTopic().startsWith("%RETRY%"));
        });
        shape("consumerStatus -g " + online);
        shape("consumerStatus -g " + online + " -b " + env.address);
        shape("consumerStatus -g " + online + " -i " + id);
        // Stacks differ each time; what stands before them does not, and there are some.
        for (String line : List.of("consumerStatus -s -g " + online + " -i " + id, "consumerStatus -g " + online + " -i " + id + " --jstack")) {
            check("parity of " + shown(line), () -> {
                String[] theirs = theirs(line).out().split("#Consumer jstack#");
                String[] mine = ours(line).out().split("#Consumer jstack#");
                equal(2, theirs.length, "parts of mqadmin's");
                equal(2, mine.length, "parts of ours");
                equal(masked(theirs[0], true), masked(mine[0], true), "what stands before the stacks");
                require(theirs[1].contains("java.lang.Thread.run") && mine[1].contains("java.lang.Thread.run"), "stacks: " + mine[1]);
            });
        }
        shape("consumerStatus -s -g " + online);
        check("the files of consumerStatus hold what is printed of one member", () -> {
            Matcher file = Pattern.compile("(\\d{13}/\\S+)").matcher(ours("consumerStatus -g " + online).out());
            require(file.find(), "no file is named");
            equal(masked(theirs("consumerStatus -g " + online + " -i " + id).out(), true), masked(Files.readString(Path.of(file.group(1))), true), "file");
        });
        check("startMonitoring goes round by round", () -> {
            Process process = new ProcessBuilder(ours, "mqadmin", "startMonitoring", "-n", env.namesrv).start();
            try (BufferedReader lines = new BufferedReader(new InputStreamReader(process.getInputStream()))) {
                List<String> said = new ArrayList<>();
                for (String line = lines.readLine(); line != null && !line.endsWith("=endRound"); line = lines.readLine()) said.add(line);
                Pattern own = Pattern.compile("reportUndoneMsgs: UndoneMsgs \\[consumerGroup=" + online + ", topic=" + env.name("parity")
                    + ", undoneMsgsTotal=\\d+, undoneMsgsSingleMQ=\\d+, undoneMsgsDelayTimeMills=\\d+\\]$");
                require(said.stream().anyMatch(line -> own.matcher(line).find()), "not said: " + own + " but " + said);
            } finally {
                process.destroy();
                process.waitFor();
            }
        });
    }

    /** Offsets of groups without members are stored; members are told where to go on, which takes them ten seconds. */
    private void offsets(String topic, String gone, MessageExt stored) throws Exception {
        // A broker of RocketMQ 5 moves only groups that exist.
        if (FIVE) each("updateSubGroup -c " + env.cluster + " -g %s");
        each("cloneGroupOffset -s " + gone + " -d %s -t " + topic);
        each("resetOffsetByTime -g %s -t " + topic + " -s now -f false");
        each("resetOffsetByTime -g %s -t " + topic + " -s 0");
        each("resetOffsetByTime -g %s -t " + topic + " -s " + stored.getStoreTimestamp());
        each("resetOffsetByTime -g %s -t " + topic + " -s 2020-01-02#03:04:05:678 -f true");
        if (!FIVE) {
            each("resetOffsetByTime -g %s -t " + topic + " -s now -c");
            each("resetOffsetByTime -g %s -t " + topic + " -s 0 -f true --cplus");
        }
        each("skipAccumulatedMessage -g %s -t " + topic + " -f true");
        String reset = env.name("parity_reset");
        try (Received r = env.consumer(reset, topic, "*")) {
            // Those that the other commands have sent are among them.
            int all = (int) (env.admin.maxOffset(env.queue(topic, 0)) + env.admin.maxOffset(env.queue(topic, 1)));
            r.await(all);
            env.committed(reset, topic, 2, all);
            same("resetOffsetByTime -g " + reset + " -t " + topic + " -s 0 -f false");
            check("members that are told to go back consume again", () -> until("all messages once more", () -> r.messages.size() >= 2 * all));
            same("resetOffsetByTime -g " + reset + " -t " + topic + " -s now");
            same("skipAccumulatedMessage -g " + reset + " -t " + topic);
        }
    }

    /** Files with the same lines; JSON's order is that of hashes. */
    private void exports() throws Exception {
        exported("exportMetadata -c " + env.cluster, "metadata.json", false);
        exported("exportMetadata -c " + env.cluster + " -t -s", "topic.json", false);
        exported("exportMetadata -c " + env.cluster + " -g", "subscriptionGroup.json", false);
        exported("exportMetadata -b " + env.address + " -t", "topic.json", false);
        exported("exportMetadata -b " + env.address + " -g", "subscriptionGroup.json", false);
        exported("exportConfigs -c " + env.cluster, "configs.json", false);
        exported("exportMetrics -c " + env.cluster, "metrics.json", true);
    }

    private void exported(String line, String file, boolean shapeOnly) throws Exception {
        Path folder = Files.createTempDirectory("parity");
        compare(line, line + " -f " + folder + "/parity_theirs", line + " -f " + folder + "/parity_ours", false);
        check("parity of the file of " + shown(line), () -> {
            String theirs = Files.readString(folder.resolve("parity_theirs").resolve(file));
            String mine = Files.readString(folder.resolve("parity_ours").resolve(file));
            JSON.parse(mine);
            // mqadmin 5 also writes the version of the table, which has no meaning on another broker.
            Function<String, String> settings = text -> FIVE ? text.replaceAll("(?s)\\s*\"(dataVersion|forbiddenTable)\":\\{.*?\\}", "") : text;
            Function<String, List<String>> lines = settings.andThen(text -> masked(text.replaceAll("\"exportTime\":\\d+", "\"exportTime\":N").replaceAll("(?m),+$", ""), shapeOnly));
            equal(lines.apply(theirs), lines.apply(mine), "lines");
        });
    }

    private void messages(String topic, SendResult sent, MessageExt stored) {
        same("queryMsgById" + (FIVE ? " -t " + topic : "") + " -i " + sent.getOffsetMsgId());
        same("queryMsgByUniqueKey -t " + topic + " -i " + sent.getMsgId());
        same("queryMsgByUniqueKey -a -t " + topic + " -i " + sent.getMsgId());
        same("queryMsgByKey -t " + topic + " -k keyR");
        same("queryMsgByOffset -t " + topic + " -b " + env.broker + " -i 1 -o 0");
        same("printMsg -t " + topic);
        same("printMsg -t " + topic + " -d false -s TagP");
        same("printMsg -t " + topic + " -b " + (stored.getStoreTimestamp() - 1000) + " -e " + (stored.getStoreTimestamp() + 3_600_000));
        same("printMsgByQueue -t " + topic + " -a " + env.broker + " -i 1 -p true -d true");
        same("printMsgByQueue -t " + topic + " -a " + env.broker + " -i 1 -f true");
        same("consumeMessage -t " + topic);
        same("consumeMessage -t " + topic + " -b " + env.broker + " -i 1 -o 1");
        same("consumeMessage -t " + topic + " -b " + env.broker + " -i 1 -c 1");
        each("updateTopic -b " + env.address + " -t %s -r 1 -w 1");
        each("sendMessage -t %s -p hello -k key -c TagX");
        each("sendMessage -t %s -p hello -b " + env.broker + " -i 0");
        shape("sendMsgStatus -b " + env.broker + " -c 2");
    }

    private void groups(String topic, String online, String gone) {
        each("updateSubGroup -c " + env.cluster + " -g %s -r 3");
        each("updateSubGroup -b " + env.address + " -g %s -r 16 -d true -s false -m true -q 2 -i 1 -w 0 -a false");
        each("getConsumerConfig -g %s");
        if ("apache5".equals(System.getenv("BROKER_KIND"))) {
            check("Apache 5.5.0 undoes a deletion without offsets, and rmq refuses it", () -> {
                String deletion = "deleteSubGroup -b " + env.address + " -g ";
                theirs(deletion + env.name("parity_theirs"));
                require(rmq("group list").contains(env.name("parity_theirs")), "the group is gone");
                Result mine = ours(deletion + env.name("parity_ours"));
                require(mine.status() == 1 && mine.err().contains("-r true"), mine.err());
            });
        } else {
            each("deleteSubGroup -b " + env.address + " -g %s");
        }
        each("deleteSubGroup -c " + env.cluster + " -g %s -r true");
        same("getConsumerConfig -g " + online);
        same("consumerConnection -g " + online);
        same("consumerConnection -g " + online + " -b " + env.address);
        same("producerConnection -g " + env.name("producers") + " -t " + topic);
        same("producer -b " + env.address);
        same("brokerConsumeStats -b " + env.address);
        same("consumerProgress");
        same("consumerProgress -g " + online);
        same("consumerProgress -g " + gone);
        // Apache 5 accepts offsets only for groups that exist.
        if (FIVE) each("updateSubGroup -b " + env.address + " -g %s");
        each("cloneGroupOffset -s " + gone + " -d %s -t " + topic);
        same("queryCq -t " + topic + " -q 1 -i 0");
        same("queryCq -t " + topic + " -q 1 -i 1 -c 1 -b " + env.address);
        same("queryCq -t " + topic + " -q 1 -i 0 -g " + online);
        same("queryCq -t " + topic + " -q 1 -i 0 -g " + gone);
        same("brokerConsumeStats -b " + env.address + " -l 1");
    }

    private void brokers() {
        shape("clusterList");
        same("clusterList -m");
        shape("brokerStatus -b " + env.address);
        shape("brokerStatus -c " + env.cluster);
        same("updateBrokerConfig -b " + env.address + " -k defaultQueryMaxNum -v 33");
        same("updateBrokerConfig -c " + env.cluster + " -k defaultQueryMaxNum -v 32");
        same("getBrokerConfig -b " + env.address);
        same("getBrokerConfig -c " + env.cluster);
        same("cleanExpiredCQ -b " + env.address);
        same("deleteExpiredCommitLog -c " + env.cluster);
        same("cleanUnusedTopic -b " + env.address);
    }

    private void nameServers() {
        same("updateKvConfig -s ParityNS -k key -v value");
        same("deleteKvConfig -s ParityNS -k key");
        same("wipeWritePerm -b " + env.broker);
        same("addWritePerm -b " + env.broker);
        same("getNamesrvConfig");
        same("updateNamesrvConfig -k clusterTest -v false");
    }

    /** Commands that fail: Apache's prints nothing on stdout and ends with 0; ours says why and ends with another code. */
    private void wrong(String topic) {
        for (String line : List.of("-i 1", "-b " + env.broker + " -o 1", "-c 0", "-s 4000000000000", "-s 1600000000000 -e 1500000000000")) complaint("consumeMessage -t " + topic + " " + line);
        complaint("sendMessage -t " + topic + " -p x -i 0");
        for (String line : List.of("topicRoute -t " + topic + "_none", "queryMsgById" + (FIVE ? " -t " + topic : "") + " -i " + offsetIdAfterTheLog(), "queryMsgByKey -t " + topic + " -k nothing",
            "queryMsgByUniqueKey -t " + topic + " -i 7F0000010000000000000000000000000000000000000000000000", "topicStatus -t " + topic + "_none",
            "resetOffsetByTime -g nobody_knows -t " + topic + " -s 0", "skipAccumulatedMessage -g nobody_knows -t " + topic,
            "consumerStatus -g nobody_knows", "queryMsgTraceById -t " + topic + "_none -i 7F00000100002A9F00000000FFFFFFFF")) failure(line);
        if (FIVE) return;
        for (String line : List.of("getAclConfig", "clusterAclConfigVersion", "deleteAclConfig -a nobody")) failure(line + " -b " + env.address);
    }

    private String offsetIdAfterTheLog() {
        return String.format("7F000001%08X00000000FFFFFFFF", Integer.parseInt(env.address.split(":")[1]));
    }
}
