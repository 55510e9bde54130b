package interop;

import static interop.Check.check;
import static interop.Check.require;
import static interop.Check.until;

import java.time.Duration;
import java.util.ArrayList;
import java.util.List;

/** The toolkit of rmq between a cluster of rmq and one of Apache. Arguments: name, name server and gRPC address of each. */
public final class Toolkit {
    public static void main(String[] args) throws Exception {
        Check.exitIfMainThrows();
        var own = new ToolkitCluster(args[0], args[1], args[2]);
        var apache = new ToolkitCluster(args[3], args[4], args[5]);
        for (var cluster : List.of(own, apache)) {
            cluster.addContext();
            until("the broker of " + cluster.name(), () -> cluster.run("export cluster").code() == 0);
        }
        check("export and apply from rmq to " + apache.name(), () -> copySettings(own, apache));
        check("export and apply from " + apache.name() + " to rmq", () -> copySettings(apache, own));
        check("a whole cluster is mirrored to rmq and back, and nothing is doubled", () -> mirrorAndBack(apache, own));
        check("drain waits for a pulling group", () -> drain(apache, false));
        if (apache.isFive()) check("drain waits for an unacknowledged message", () -> drain(apache, true));
        List<Thread> moves = new ArrayList<>();
        for (String way : List.of("mirror", "backup")) {
            moves.add(new Thread(new ToolkitMove(apache, own, way)));
            moves.add(new Thread(new ToolkitMove(own, apache, way)));
        }
        moves.forEach(Thread::start);
        for (Thread move : moves) move.join();
        System.exit(Check.failed == 0 ? 0 : 1);
    }

    private static void copySettings(ToolkitCluster from, ToolkitCluster to) throws Exception {
        String name = "of-" + from.name(), compare = "compare --from " + from.name();
        from.ok("topic create " + name + " --queues 3" + (from.isFive() && to.isFive() ? " --type normal" : ""));
        from.ok("group create " + name + " --retries 5");
        to.ok("topic create pruned");
        to.run(compare).with(1);
        from.ok("export cluster -f " + name + ".yaml");
        to.ok("apply --prune -f " + name + ".yaml");
        to.ok("apply --prune --check -f " + name + ".yaml");
        requireSame(from, to);
    }

    private static void requireSame(ToolkitCluster from, ToolkitCluster to) throws Exception {
        var ended = to.run("compare --full --from " + from.name()).with(0);
        require(ended.err().contains("Both sides agree"), ended.out());
    }

    private static void mirrorAndBack(ToolkitCluster first, ToolkitCluster second) throws Exception {
        for (var from : List.of(first, second)) {
            var to = from == first ? second : first;
            from.ok("produce of-rmq m%i --count 300");
            ToolkitCluster.rmq("mirror --finish --idle 1s --from " + from.name() + " --to " + to.name()).with(0);
            requireSame(from, to);
        }
    }

    private static void drain(ToolkitCluster cluster, boolean overGrpc) throws Throwable {
        String name = overGrpc ? "drained-grpc" : "drained-pull";
        cluster.ok("topic create " + name + " --queues 1" + (overGrpc ? " --type normal" : ""));
        cluster.ok("group create " + name);
        until("the route", () -> cluster.run("topic route " + name).code() == 0);
        cluster.ok("produce " + name + " last");
        cluster.ok("offset reset " + name + " " + name + " --new --to @0");
        Check.Body isHeld = () -> until("drain names the group", () -> cluster.ok("broker drain broker-a --dry-run").contains(name));
        if (overGrpc) {
            try (var receiver = cluster.receiver(name, name)) {
                var message = receiver.receive(1, Duration.ofMinutes(5)).get(0);
                isHeld.run();
                String said = ToolkitCluster.rmq("compare --to rmq --from " + cluster.name() + " --topic " + name).with(1).out();
                require(said.contains("1 unacknowledged"), said);
                receiver.ack(message);
            }
        } else {
            isHeld.run();
            cluster.ok("consume " + name + " --group " + name + " --pull --count 1");
        }
        try {
            // No group reads the messages of mirrorAndBack.
            require(cluster.ok("broker drain broker-a --dry-run").contains("of-rmq"), "drain overlooks an unread topic");
            cluster.ok("broker drain broker-a --wait --idle 1s --give-up of-rmq=600");
            require(cluster.run("produce " + name + " refused").code() != 0, "a drained broker accepts messages");
        } finally {
            cluster.ok("broker config set brokerPermission=6");
        }
    }
}
