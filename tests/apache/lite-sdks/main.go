// Lite topics with the Go SDK. Arguments: endpoint, parent topic, group. Panics at the first wrong result.
package main

import (
	"context"
	"fmt"
	"os"
	"slices"
	"time"

	rocketmq "github.com/apache/rocketmq-clients/golang/v5"
	"github.com/apache/rocketmq-clients/golang/v5/credentials"
)

const patience = 90 * time.Second

func must(err error) {
	if err != nil {
		panic(err)
	}
}

func main() {
	endpoint, parent, group := os.Args[1], os.Args[2], os.Args[3]
	config := &rocketmq.Config{Endpoint: endpoint, ConsumerGroup: group, Credentials: &credentials.SessionCredentials{}}

	producer, err := rocketmq.NewProducer(config, rocketmq.WithTopics(parent))
	must(err)
	must(producer.Start())
	send := func(name string, bodies ...string) {
		for _, body := range bodies {
			message := &rocketmq.Message{Topic: parent, Body: []byte(body)}
			message.SetLiteTopic(name)
			_, err := producer.Send(context.Background(), message)
			must(err)
		}
	}

	arrived := make(chan string, 100)
	listener := &rocketmq.FuncMessageListener{Consume: func(message *rocketmq.MessageView) rocketmq.ConsumerResult {
		arrived <- message.GetLiteTopic() + ":" + string(message.GetBody())
		return rocketmq.SUCCESS
	}}
	bound := rocketmq.NewLitePushConsumerConfig(parent, 30*time.Second)
	consumer, err := rocketmq.NewLitePushConsumer(config, bound, rocketmq.WithPushMessageListener(listener))
	must(err)
	must(consumer.Start())
	expect := func(what string, expected ...string) {
		var got []string
		for range expected {
			select {
			case one := <-arrived:
				got = append(got, one)
			case <-time.After(patience):
				panic(fmt.Sprint(what, ": only ", got))
			}
		}
		if !slices.Equal(got, expected) {
			panic(fmt.Sprint(what, ": ", got))
		}
		fmt.Println("ok Go:", what)
	}

	send("other", "1")
	send("own", "1", "2", "3")
	must(consumer.SubscribeLite("own"))
	expect("a subscription gets its name in order", "own:1", "own:2", "own:3")

	must(consumer.UnSubscribeLite("own"))
	send("own", "4")
	must(consumer.SubscribeLite("other"))
	expect("subscriptions change while the consumer runs", "other:1")
}
