package interop;

import static interop.Check.check;
import static interop.Check.equal;
import static interop.Check.require;
import static interop.Check.until;

import java.util.List;
import org.apache.rocketmq.remoting.protocol.body.BrokerReplicasInfo.ReplicasInfo;

/** The commands for controller mode, with the controller at CONTROLLER and two brokers of one name. */
final class ParityWithController extends Comparison {
    private final String controller = System.getenv("CONTROLLER");

    private ParityWithController(Env env) {
        super(env);
    }

    static void run(Env env) throws Exception {
        new ParityWithController(env).run();
    }

    private void run() throws Exception {
        String at = " -a " + controller;
        until("two replicas in sync", () -> state().getInSyncReplicas().size() == 2);
        same("getControllerMetaData" + at);
        same("updateControllerConfig" + at + " -k scanNotActiveBrokerInterval -v 5000");
        same("getControllerConfig" + at);
        same("getSyncStateSet" + at + " -b " + env.broker);
        same("getSyncStateSet" + at + " -c " + env.cluster);
        shape("haStatus -c " + env.cluster);
        shape("haStatus -b " + state().getInSyncReplicas().stream().filter(r -> !r.getBrokerAddress().equals(env.address)).findAny().get().getBrokerAddress());
        shape("setCommitLogReadAheadMode -c " + env.cluster + " -m 0");
        String elect = "electMaster" + at + " -c " + env.cluster + " -bn " + env.broker + " -b ";
        // Apache's command fails to read the answer of the controller.
        check("electMaster makes the other broker the master", () -> {
            long other = 3 - state().getMasterBrokerId();
            String printed = succeeds(elect + other);
            ReplicasInfo after = state();
            equal(other, after.getMasterBrokerId(), "master");
            require(printed.contains("#BrokerMasterAddr\t" + after.getMasterAddress() + "\n#MasterEpoch\t" + after.getMasterEpoch() + "\n"), printed);
        });
        until("two replicas in sync", () -> state().getInSyncReplicas().size() == 2);
        same("getBrokerEpoch -b " + env.broker);
        same("getBrokerEpoch -c " + env.cluster);
        String clean = "cleanBrokerMetadata" + at + " -c " + env.cluster + " -bn " + env.broker;
        failure(clean + " -b 1");
        check("cleanBrokerMetadata -l", () -> equal("clear broker " + env.broker + " metadata from controller success! \n", succeeds(clean + " -l"), "output"));
        check("the controller has forgotten both brokers", () -> require(state() == null, "still known"));
    }

    private ReplicasInfo state() throws Exception {
        return env.admin.getInSyncStateData(controller, List.of(env.broker)).getReplicasInfoTable().get(env.broker);
    }
}
