import java.lang.reflect.Field;
import java.lang.reflect.Method;
import java.lang.reflect.Modifier;
import java.util.Map;
import java.util.TreeMap;

/** Prints the keys of configuration classes with their defaults. Apache reads keys by setters, and writes them by fields. */
public class Keys {
    public static void main(String[] classes) throws Exception {
        Map<String, Object> keys = new TreeMap<>();
        for (String name : classes) {
            Object config = Class.forName("org.apache.rocketmq." + name).getConstructor().newInstance();
            for (Method setter : config.getClass().getMethods()) {
                if (!setter.getName().startsWith("set") || Modifier.isStatic(setter.getModifiers())) continue;
                keys.putIfAbsent(setter.getName().substring(3, 4).toLowerCase() + setter.getName().substring(4), null);
            }
            for (Class<?> kind = config.getClass(); kind != null; kind = kind.getSuperclass()) {
                for (Field field : kind.getDeclaredFields()) {
                    if (Modifier.isStatic(field.getModifiers())) continue;
                    field.setAccessible(true);
                    keys.put(field.getName(), field.get(config));
                }
            }
        }
        keys.forEach((key, value) -> System.out.println(value == null ? key : key + "=" + value));
    }
}
