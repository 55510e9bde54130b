package interop;

import static interop.Check.require;

import com.alibaba.fastjson.JSON;
import com.alibaba.fastjson.JSONObject;
import java.nio.file.Files;
import java.nio.file.Path;
import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.concurrent.TimeUnit;
import org.apache.rocketmq.acl.common.AclClientRPCHook;
import org.apache.rocketmq.acl.common.SessionCredentials;
import org.apache.rocketmq.client.apis.ClientConfiguration;
import org.apache.rocketmq.client.apis.StaticSessionCredentialsProvider;
import org.apache.rocketmq.client.apis.consumer.FilterExpression;
import org.apache.rocketmq.client.apis.consumer.SimpleConsumer;
import org.apache.rocketmq.client.consumer.DefaultMQPullConsumer;

/** One of the two clusters of {@link Toolkit}. Its name is that of its context: rmq, apache (4.9.7) or apache5. */
record ToolkitCluster(String name, String namesrv, String endpoints) {
    static final boolean SECURE = Boolean.getBoolean("tls.enable");
    private static final String USER = "toolkit", SECRET = "toolkit-secret";

    record Ended(int code, String out, String err) {
        Ended with(int expected) {
            require(code == expected, "exit code " + code + ": " + err + out);
            return this;
        }

        List<JSONObject> rows() {
            return JSON.parseArray(out, JSONObject.class);
        }
    }

    static Ended rmq(String line) throws Exception {
        List<String> command = new ArrayList<>(List.of(line.split(" ")));
        command.add(0, System.getenv("RMQ"));
        Path out = Files.createTempFile(Path.of("."), "rmq", ".out"), err = Path.of(out + ".err");
        Process process = new ProcessBuilder(command).redirectOutput(out.toFile()).redirectError(err.toFile()).start();
        process.getOutputStream().close();
        if (!process.waitFor(120, TimeUnit.SECONDS)) process.destroyForcibly();
        return new Ended(process.waitFor(), Files.readString(out), "rmq " + line + ": " + Files.readString(err));
    }

    void addContext() throws Exception {
        rmq("context add " + name + " -n " + namesrv + (SECURE ? " --insecure --access-key " + USER + " --secret-key " + SECRET : "")).with(0);
    }

    Ended run(String line) throws Exception {
        return rmq(line + " --yes --timeout 30s --context " + name);
    }

    String ok(String line) throws Exception {
        return run(line).with(0).out;
    }

    /** Whether the cluster has gRPC, types of topics and timers. */
    boolean isFive() {
        return !name.equals("apache");
    }

    DefaultMQPullConsumer puller(String group) throws Exception {
        var consumer = new DefaultMQPullConsumer(group, SECURE ? new AclClientRPCHook(new SessionCredentials(USER, SECRET)) : null);
        consumer.setNamesrvAddr(namesrv);
        consumer.getRegisterTopics().add("%RETRY%" + group);
        consumer.start();
        return consumer;
    }

    ClientConfiguration grpc() {
        var builder = ClientConfiguration.newBuilder().setEndpoints(endpoints).enableSsl(SECURE).setRequestTimeout(Duration.ofSeconds(20));
        return (SECURE ? builder.setCredentialProvider(new StaticSessionCredentialsProvider(USER, SECRET)) : builder).build();
    }

    SimpleConsumer receiver(String group, String topic) throws Exception {
        return Sdk.provider.newSimpleConsumerBuilder().setClientConfiguration(grpc()).setConsumerGroup(group)
            .setSubscriptionExpressions(Map.of(topic, FilterExpression.SUB_ALL)).setAwaitDuration(Duration.ofSeconds(5)).build();
    }
}
