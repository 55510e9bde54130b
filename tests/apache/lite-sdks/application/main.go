// Executes the commands of shaped/application.py with the Go SDK.
package main

import (
	"bufio"
	"context"
	"fmt"
	"os"
	"strconv"
	"strings"
	"time"

	rocketmq "github.com/apache/rocketmq-clients/golang/v5"
	"github.com/apache/rocketmq-clients/golang/v5/credentials"
)

const (
	await     = 5 * time.Second
	invisible = 15 * time.Second
	batch     = 16
)

var (
	producer     rocketmq.Producer
	liteConsumer rocketmq.LitePushConsumer
)

func config(group string) *rocketmq.Config {
	return &rocketmq.Config{Endpoint: os.Getenv("ENDPOINTS"), ConsumerGroup: group, Credentials: &credentials.SessionCredentials{}}
}

func filters(topics []string) map[string]*rocketmq.FilterExpression {
	all := map[string]*rocketmq.FilterExpression{}
	for _, topic := range topics {
		all[topic] = rocketmq.SUB_ALL
	}
	return all
}

func listener(group string) rocketmq.PushConsumerOption {
	consume := func(message *rocketmq.MessageView) rocketmq.ConsumerResult {
		fmt.Println("@got", group, string(message.GetBody()))
		return rocketmq.SUCCESS
	}
	return rocketmq.WithPushMessageListener(&rocketmq.FuncMessageListener{Consume: consume})
}

func startProducer(topics []string) (err error) {
	commit := func(*rocketmq.MessageView) rocketmq.TransactionResolution { return rocketmq.COMMIT }
	checker := rocketmq.WithTransactionChecker(&rocketmq.TransactionChecker{Check: commit})
	producer, err = rocketmq.NewProducer(config(""), rocketmq.WithTopics(topics...), checker)
	if err != nil {
		return err
	}
	return producer.Start()
}

func startPush(group string, topics []string) error {
	consumer, err := rocketmq.NewPushConsumer(config(group), rocketmq.WithPushSubscriptionExpressions(filters(topics)), listener(group))
	if err != nil {
		return err
	}
	return consumer.Start()
}

func startLitePush(group, parent string) (err error) {
	liteConsumer, err = rocketmq.NewLitePushConsumer(config(group), rocketmq.NewLitePushConsumerConfig(parent, invisible), listener(group))
	if err != nil {
		return err
	}
	return liteConsumer.Start()
}

func startSimple(group string, topics []string) error {
	subscriptions := rocketmq.WithSimpleSubscriptionExpressions(filters(topics))
	consumer, err := rocketmq.NewSimpleConsumer(config(group), subscriptions, rocketmq.WithSimpleAwaitDuration(await))
	if err != nil {
		return err
	}
	if err := consumer.Start(); err != nil {
		return err
	}
	go keepReceiving(group, consumer)
	return nil
}

func keepReceiving(group string, consumer rocketmq.SimpleConsumer) {
	for {
		messages, err := consumer.Receive(context.Background(), batch, invisible)
		if err != nil {
			fmt.Println(group, err)
			time.Sleep(200 * time.Millisecond)
		}
		for _, message := range messages {
			fmt.Println("@got", group, string(message.GetBody()))
			if err := consumer.Ack(context.Background(), message); err != nil {
				fmt.Println(group, err)
			}
		}
	}
}

func send(kind string, arguments []string) error {
	message := &rocketmq.Message{Topic: arguments[0], Body: []byte(arguments[1])}
	switch kind {
	case "fifo":
		message.SetMessageGroup(arguments[2])
	case "lite":
		message.SetLiteTopic(arguments[2])
	case "delay":
		due, err := strconv.ParseInt(arguments[2], 10, 64)
		if err != nil {
			return err
		}
		message.SetDelayTimestamp(time.Unix(due, 0))
	case "open", "committed":
		transaction := producer.BeginTransaction()
		_, err := producer.SendWithTransaction(context.Background(), message, transaction)
		if err != nil || kind == "open" {
			return err
		}
		return transaction.Commit()
	}
	_, err := producer.Send(context.Background(), message)
	return err
}

func execute(command string, arguments []string) error {
	switch command {
	case "producer":
		return startProducer(arguments)
	case "push":
		return startPush(arguments[0], arguments[1:])
	case "simple":
		return startSimple(arguments[0], arguments[1:])
	case "lite-push":
		return startLitePush(arguments[0], arguments[1])
	case "subscribe":
		return liteConsumer.SubscribeLite(arguments[1])
	default:
		return send(command, arguments)
	}
}

func main() {
	input := bufio.NewScanner(os.Stdin)
	for input.Scan() {
		words := strings.Fields(input.Text())
		go func() {
			if err := execute(words[1], words[2:]); err != nil {
				fmt.Println("@error", words[0], err)
			} else {
				fmt.Println("@done", words[0])
			}
		}()
	}
}
