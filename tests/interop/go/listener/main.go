// A listener of the topic Orders for tests/apache/drills, with the input and output of App.java there. Arguments: ADDRESS GROUP.
package main

import (
	"bufio"
	"context"
	"fmt"
	"log"
	"os"

	"github.com/apache/rocketmq-client-go/v2"
	"github.com/apache/rocketmq-client-go/v2/consumer"
	"github.com/apache/rocketmq-client-go/v2/primitive"
	"github.com/apache/rocketmq-client-go/v2/rlog"
)

func start(instance string) rocketmq.PushConsumer {
	member, err := rocketmq.NewPushConsumer(consumer.WithNameServer([]string{os.Args[1]}), consumer.WithGroupName(os.Args[2]), consumer.WithInstance(instance))
	check(err)
	check(member.Subscribe("Orders", consumer.MessageSelector{}, func(_ context.Context, messages ...*primitive.MessageExt) (consumer.ConsumeResult, error) {
		for _, message := range messages {
			fmt.Printf("@%s\n", message.Body)
		}
		return consumer.ConsumeSuccess, nil
	}))
	check(member.Start())
	return member
}

func main() {
	rlog.SetLogLevel("fatal")
	start("first")
	fmt.Println("@started")
	var second rocketmq.PushConsumer
	for input := bufio.NewScanner(os.Stdin); input.Scan(); {
		if input.Text() == "join" {
			second = start("second")
		} else {
			check(second.Shutdown())
		}
	}
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}
