import static org.mockito.Mockito.RETURNS_DEEP_STUBS;
import static org.mockito.Mockito.doReturn;
import static org.mockito.Mockito.mock;

import java.io.OutputStream;
import java.io.PrintStream;
import java.util.Scanner;
import javassist.ClassPool;
import javassist.CtClass;
import org.apache.rocketmq.broker.BrokerController;
import org.apache.rocketmq.common.BrokerConfig;
import org.apache.rocketmq.namesrv.NamesrvController;
import org.apache.rocketmq.remoting.netty.NettyServerConfig;
import org.junit.runner.Description;
import org.junit.runner.JUnitCore;
import org.junit.runner.notification.Failure;
import org.junit.runner.notification.RunListener;

/** Runs the test classes that standard input names. Their base class gets the names of outside servers, and starts none. */
public class OwnTests {
    private static int brokers;

    public static NamesrvController nameServer() {
        NettyServerConfig config = new NettyServerConfig();
        config.setListenPort(Integer.getInteger("port"));
        NamesrvController server = mock(NamesrvController.class);
        doReturn(config).when(server).getNettyServerConfig();
        return server;
    }

    public static BrokerController broker() {
        BrokerConfig config = new BrokerConfig();
        config.setBrokerName("broker-" + ++brokers);
        BrokerController broker = mock(BrokerController.class, RETURNS_DEEP_STUBS);
        doReturn(config).when(broker).getBrokerConfig();
        return broker;
    }

    public static void main(String[] args) throws Exception {
        ClassPool pool = ClassPool.getDefault();
        CtClass base = pool.get("org.apache.rocketmq.test.base.IntegrationTestBase");
        base.getDeclaredMethod("createAndStartNamesrv").setBody("return OwnTests.nameServer();");
        base.getDeclaredMethod("createAndStartBroker", new CtClass[] {pool.get("java.lang.String")}).setBody("return OwnTests.broker();");
        for (var method : base.getDeclaredMethods("createAndStartProxy")) method.setBody("return;");
        base.toClass();

        PrintStream results = System.out;
        System.setOut(new PrintStream(OutputStream.nullOutputStream()));
        JUnitCore junit = new JUnitCore();
        junit.addListener(new RunListener() {
            @Override
            public void testStarted(Description test) {
                results.println(test.getClassName() + "." + test.getMethodName() + " ok");
            }

            @Override
            public void testFailure(Failure failure) {
                Description test = failure.getDescription();
                results.println(test.getClassName() + "." + test.getMethodName() + " " + failure.getException().toString().replaceAll("\\s+", " "));
            }
        });
        for (Scanner names = new Scanner(System.in); names.hasNextLine(); results.println()) junit.run(Class.forName(names.nextLine()));
        Runtime.getRuntime().halt(0);
    }
}
