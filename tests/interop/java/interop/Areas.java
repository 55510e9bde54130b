package interop;

import java.util.Map;

/** Runs areas of a suite on the cluster of NAMESRV_ADDR, and ends the process. */
final class Areas {
    interface Area {
        void run(Env env) throws Exception;
    }

    static void run(Map<String, Area> areas, String[] names) throws Exception {
        try (Env env = new Env()) {
            for (String name : names) {
                try {
                    areas.get(name).run(env);
                } catch (Throwable e) {
                    // Preparation between the assertions failed: the rest of this area did not run.
                    Check.check(name + ": the rest of the area", () -> { throw e; });
                }
            }
        }
        // The client leaves a few threads that are not daemons.
        System.exit(Check.failed == 0 ? 0 : 1);
    }
}
