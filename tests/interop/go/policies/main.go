// Producers and push consumers that obey the commands of policies/clients.py, which describes them.
package main

import (
	"bufio"
	"context"
	"fmt"
	"log"
	"os"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/apache/rocketmq-client-go/v2"
	"github.com/apache/rocketmq-client-go/v2/consumer"
	"github.com/apache/rocketmq-client-go/v2/primitive"
	"github.com/apache/rocketmq-client-go/v2/producer"
	"github.com/apache/rocketmq-client-go/v2/rlog"
)

var (
	nameServers = []string{os.Getenv("NAMESRV_ADDR")}
	members     sync.Map
	sender      rocketmq.Producer
)

// consume reports a message, and returns what its listener answers.
func consume(member string, body string) consumer.ConsumeResult {
	if rest, fails := strings.CutPrefix(body, "fails-until-"); fails {
		if until, _ := strconv.ParseInt(rest, 10, 64); until > time.Now().UnixMilli() {
			fmt.Println("@failed", member, body)
			return consumer.ConsumeRetryLater
		}
	}
	fmt.Println("@got", member, body)
	return consumer.ConsumeSuccess
}

func join(name, group, topic, filter string) error {
	member, err := rocketmq.NewPushConsumer(consumer.WithNameServer(nameServers), consumer.WithGroupName(group), consumer.WithInstance(name),
		consumer.WithConsumeFromWhere(consumer.ConsumeFromFirstOffset), consumer.WithMaxReconsumeTimes(100))
	if err != nil {
		return err
	}
	listener := func(_ context.Context, messages ...*primitive.MessageExt) (consumer.ConsumeResult, error) {
		return consume(name, strings.TrimSpace(string(messages[0].Body))), nil
	}
	if err := member.Subscribe(topic, consumer.MessageSelector{Type: consumer.TAG, Expression: filter}, listener); err != nil {
		return err
	}
	members.Store(name, member)
	return member.Start()
}

func obey(words []string) error {
	switch words[0] {
	case "join":
		return join(words[1], words[3], words[4], words[5])
	case "leave":
		member, _ := members.LoadAndDelete(words[1])
		return member.(rocketmq.PushConsumer).Shutdown()
	case "send":
		_, err := sender.SendSync(context.Background(), primitive.NewMessage(words[1], []byte(words[2])).WithTag(words[3]))
		return err
	case "oneway":
		return sender.SendOneWay(context.Background(), primitive.NewMessage(words[1], []byte(words[2])))
	}
	return fmt.Errorf("unknown command %s", words[0])
}

func main() {
	rlog.SetLogLevel("fatal")
	var err error
	if sender, err = rocketmq.NewProducer(producer.WithNameServer(nameServers), producer.WithGroupName("policies")); err == nil {
		err = sender.Start()
	}
	if err != nil {
		log.Fatal(err)
	}
	for commands := bufio.NewScanner(os.Stdin); commands.Scan(); {
		go func(words []string) {
			if err := obey(words[1:]); err != nil {
				fmt.Println("@error", words[0], strings.Join(strings.Fields(err.Error()), " "))
			} else {
				fmt.Println("@done", words[0])
			}
		}(strings.Split(commands.Text(), "\t"))
	}
}
