package drill;

import java.util.Scanner;
import org.apache.rocketmq.spring.annotation.RocketMQMessageListener;
import org.apache.rocketmq.spring.core.RocketMQListener;
import org.springframework.boot.SpringApplication;
import org.springframework.boot.autoconfigure.SpringBootApplication;
import org.springframework.context.ConfigurableApplicationContext;
import org.springframework.stereotype.Component;

/** A listener of the topic Orders, with the input and output of App.java. The arguments are properties of Spring. */
@SpringBootApplication
public class SpringApp {
    public static void main(String[] properties) {
        SpringApplication.run(SpringApp.class, properties);
        System.out.println("@started");
        ConfigurableApplicationContext second = null;
        for (var input = new Scanner(System.in); input.hasNextLine();) {
            if (input.nextLine().equals("join")) second = SpringApplication.run(SpringApp.class, properties);
            else second.close();
        }
    }

    @Component
    @RocketMQMessageListener(topic = "Orders", consumerGroup = "${group}")
    static class Listener implements RocketMQListener<String> {
        @Override
        public void onMessage(String body) {
            System.out.println("@" + body);
        }
    }
}
