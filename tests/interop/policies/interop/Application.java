package interop;

import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.nio.charset.StandardCharsets;
import java.util.Map;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.Executor;
import java.util.concurrent.Executors;

/** Producers and consumers that obey the commands of clients.py, which describes them. */
abstract class Application {
    private final Map<String, AutoCloseable> members = new ConcurrentHashMap<>();
    final Executor threads = Executors.newCachedThreadPool();

    abstract AutoCloseable join(String name, String kind, String group, String topic, String filter) throws Exception;

    /** {@code key} is the message group, or "-". */
    abstract void send(String topic, String body, String tag, String key) throws Exception;

    abstract void sendOneway(String topic, String body) throws Exception;

    /** Reports a message. Returns false if the listener is to fail. */
    static boolean consume(String member, byte[] bytes) {
        String body = new String(bytes, StandardCharsets.UTF_8).strip();
        boolean fails = body.startsWith("fails-until-") && Long.parseLong(body.split("-")[2]) > System.currentTimeMillis();
        System.out.println((fails ? "@failed " : "@got ") + member + " " + body);
        return !fails;
    }

    void serve() throws Exception {
        var commands = new BufferedReader(new InputStreamReader(System.in));
        for (String line; (line = commands.readLine()) != null; ) {
            String[] words = line.split("\t");
            threads.execute(() -> {
                try {
                    obey(words);
                    System.out.println("@done " + words[0]);
                } catch (Exception e) {
                    System.out.println("@error " + words[0] + " " + e.toString().replaceAll("\\s+", " "));
                }
            });
        }
        Runtime.getRuntime().halt(0);
    }

    private void obey(String[] words) throws Exception {
        switch (words[1]) {
            case "join" -> members.put(words[2], join(words[2], words[3], words[4], words[5], words[6]));
            case "leave" -> members.remove(words[2]).close();
            case "send" -> send(words[2], words[3], words[4], words[5]);
            case "oneway" -> sendOneway(words[2], words[3]);
            default -> throw new IllegalArgumentException(words[1]);
        }
    }
}
