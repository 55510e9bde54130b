package interop;

import static interop.Check.require;

import java.util.ArrayList;
import java.util.List;

/** Runs commands of the binary in the variable RMQ. */
final class Rmq {
    /** Returns the output of a command that succeeds. */
    static String rmq(String... words) throws Exception {
        List<String> line = new ArrayList<>(List.of(words));
        line.add(0, System.getenv("RMQ"));
        Process process = new ProcessBuilder(line).redirectErrorStream(true).start();
        String output = new String(process.getInputStream().readAllBytes());
        require(process.waitFor() == 0, line + ": " + output);
        return output;
    }
}
