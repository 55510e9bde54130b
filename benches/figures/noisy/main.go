// noisy NAMESRV GROUP: the load of ../neighbours with the remoting client for Go.
package main

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"log"
	"os"
	"sync/atomic"

	"github.com/apache/rocketmq-client-go/v2"
	"github.com/apache/rocketmq-client-go/v2/consumer"
	"github.com/apache/rocketmq-client-go/v2/primitive"
	"github.com/apache/rocketmq-client-go/v2/producer"
	"github.com/apache/rocketmq-client-go/v2/rlog"
)

func main() {
	rlog.SetLogLevel("warn")
	var sent, received, failed atomic.Int64
	flood, noProducer := rocketmq.NewProducer(producer.WithNameServer(os.Args[1:2]))
	replay, noConsumer := rocketmq.NewPushConsumer(consumer.WithNameServer(os.Args[1:2]), consumer.WithGroupName(os.Args[2]))
	if err := errors.Join(noProducer, noConsumer); err != nil {
		log.Fatal(err)
	}
	count := func(_ context.Context, messages ...*primitive.MessageExt) (consumer.ConsumeResult, error) {
		received.Add(int64(len(messages)))
		return consumer.ConsumeSuccess, nil
	}
	if err := errors.Join(replay.Subscribe("Replay", consumer.MessageSelector{}, count), replay.Start(), flood.Start()); err != nil {
		log.Fatal(err)
	}
	for sender := 0; sender < 16; sender++ {
		go func() {
			for {
				if _, err := flood.SendSync(context.Background(), primitive.NewMessage("Flood", make([]byte, 1024))); err == nil {
					sent.Add(1)
				} else {
					failed.Add(1)
				}
			}
		}()
	}
	for input := bufio.NewScanner(os.Stdin); input.Scan(); {
		fmt.Println("counts", sent.Load(), received.Load(), failed.Load())
	}
}
