package interop;

import static interop.Check.check;
import static interop.Check.require;
import static interop.Env.FIVE;

import java.lang.reflect.Field;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.List;
import java.util.concurrent.TimeUnit;
import java.util.stream.Collectors;
import org.apache.rocketmq.tools.command.MQAdminStartup;

/**
 * The real mqadmin and {@code rmq mqadmin} beside each other: the same command on the same cluster has to print the same lines. Times and
 * ids made for the occasion are masked, and lines are sorted where Java's come in hash order. A command that changes something runs once on an
 * object of its own for each of the two; the names of the two objects are masked.
 */
abstract class Comparison {
    final Env env;
    final String ours = System.getenv("RMQ");

    Comparison(Env env) {
        this.env = env;
    }

    void failure(String line) {
        check("parity of a failure: " + shown(line), () -> {
            Result theirs = theirs(line);
            Result mine = ours(line);
            require(theirs.out.isEmpty() && mine.out.isEmpty(), theirs.out + " beside " + mine.out);
            require(mine.status != 0 && mine.err.startsWith("error: "), mine.status + " " + mine.err);
        });
    }

    /** Options that contradict each other: the same words on stdout, and ours ends with another code than 0. */
    void complaint(String line) {
        check("parity of the complaint about " + shown(line), () -> {
            Result mine = ours(line);
            Check.equal(theirs(line).out, mine.out, "stdout");
            require(mine.status != 0, "status 0");
        });
    }

    /** The same lines, apart from the time of day. */
    void same(String line) {
        compare(line, line, line, false);
    }

    /** The same lines, apart from all numbers. */
    void shape(String line) {
        compare(line, line, line, true);
    }

    /** The same lines by a command each on an object of its own. */
    void each(String pattern) {
        compare(pattern, String.format(pattern, env.name("parity_theirs")), String.format(pattern, env.name("parity_ours")), false);
    }

    /** Like {@link #each}, apart from all numbers. */
    void eachShape(String pattern) {
        compare(pattern, String.format(pattern, env.name("parity_theirs")), String.format(pattern, env.name("parity_ours")), true);
    }

    void compare(String name, String theirLine, String ourLine, boolean shapeOnly) {
        check("parity of " + shown(name), () -> {
            Result theirs = theirs(theirLine);
            Result mine = ours(ourLine);
            require(theirs.err.isEmpty(), "mqadmin failed: " + theirs.err);
            List<String> expected = masked(theirs.out, shapeOnly);
            List<String> found = masked(mine.out, shapeOnly);
            // A broker samples rates and registers topics on timers. If one fired between the two commands, ours has seen the later state.
            if (!expected.equals(found) && theirLine.equals(ourLine)) expected = masked(theirs(theirLine).out, shapeOnly);
            for (int i = 0; i < Math.max(expected.size(), found.size()); i++) {
                String one = i < expected.size() ? expected.get(i) : "(no more)";
                String other = i < found.size() ? found.get(i) : "(no more)";
                require(one.equals(other), "expected: " + one + " found: " + other + " stderr: " + mine.err);
            }
            require(mine.status == 0 && mine.err.isEmpty(), "status " + mine.status + ": " + mine.err);
        });
    }

    String shown(String line) {
        return line.replace(env.address, "ADDR").replaceAll("IT_(\\w+)_\\w+", "$1").replaceAll("[0-9A-F]{32,}", "ID").replaceAll("\\d{13}", "TIME").replaceAll("[\\d.]+@interop-[\\d-]+", "CLIENT").replaceAll("-p /\\S+/conf/", "-p HOME/");
    }

    static List<String> masked(String text, boolean shapeOnly) {
        String masked = text.replace("parity_theirs", "parity").replace("parity_ours", "parity").replace("]MessageTrack", "]\nMessageTrack")
            .replaceAll(" +", " ").replaceAll("\\d{4}-\\d\\d-\\d\\d \\d\\d:\\d\\d:\\d\\d(,\\d{3})?", "TIME").replaceAll("lastUpdateTimestamp=\\d+", "lastUpdateTimestamp=N")
            // Apache's class has no text of its own; ours shows the account without its secret.
            .replaceAll("org.apache.rocketmq.common.PlainAccessConfig@[0-9a-f]+|PlainAccessConfig \\[.*\\]", "ACCOUNT").replaceAll("[\\d.]+@interop-[\\d-]+", shapeOnly ? "CLIENT" : "$0")
            .replaceAll("(?<![0-9A-F])[0-9A-F]{32}([0-9A-F]{24})?(?![0-9A-F])", shapeOnly ? "ID" : "$0");
        // mqadmin 5.5.0 always prints 0.0 as this rate. The others depend on the moment of the call.
        masked = masked.replaceAll("Put TPS: [\\d.E-]+", "Put TPS: N").replaceAll("\\[now\\], timestamp\\(long\\)\\[\\d+", "[now], timestamp(long)[N").replaceAll("\\(\\d+ s ago", "(N s ago");
        if (masked.contains("#Send Result #MsgId")) masked = masked.replaceAll("[0-9A-F]{32}([0-9A-F]{24})?", "ID");
        if (shapeOnly) masked = masked.replaceAll("-?\\d+(\\.\\d+)?([eE][+-]?\\d+)?", "N").replaceAll("(N )+", "N ").replaceAll(" +", " ");
        return Arrays.stream(masked.split("\n", -1)).map(String::stripTrailing).sorted().collect(Collectors.toList());
    }

    record Result(String out, String err, int status) {}

    /** Runs mqadmin. */
    Result theirs(String line) throws Exception {
        // Some commands keep a client that they have shut down; a process of its own has new ones.
        Field commands = MQAdminStartup.class.getDeclaredField(FIVE ? "SUB_COMMANDS" : "subCommandList");
        commands.setAccessible(true);
        ((List<?>) commands.get(null)).clear();
        String[] said = MqAdmin.command(env, line);
        return new Result(said[0], said[1], 0);
    }

    Result ours(String line) throws Exception {
        List<String> args = new ArrayList<>(List.of(("mqadmin " + line).split(" ")));
        args.addAll(2, List.of("-n", env.namesrv));
        return execute(args);
    }

    /** The output of a command of {@code rmq mqadmin} that has to succeed. */
    String succeeds(String line) throws Exception {
        return output(ours(line));
    }

    /** The output of one of rmq's own commands, which has to succeed. */
    String rmq(String line) throws Exception {
        return output(execute(List.of((line + " -n " + env.namesrv).split(" "))));
    }

    private static String output(Result result) {
        require(result.status == 0, "status " + result.status + ": " + result.err);
        return result.out;
    }

    private Result execute(List<String> args) throws Exception {
        ProcessBuilder builder = new ProcessBuilder(ours);
        builder.command().addAll(args);
        builder.environment().put("RMQ_MQADMIN_VERSION", FIVE ? "5" : "");
        builder.environment().put("TMPDIR", System.getProperty("java.io.tmpdir"));
        Process process = builder.start();
        byte[] out = process.getInputStream().readAllBytes();
        byte[] err = process.getErrorStream().readAllBytes();
        require(process.waitFor(30, TimeUnit.SECONDS), "still running: " + args);
        return new Result(new String(out), new String(err), process.exitValue());
    }
}
