// Apache's Go SDK against the gRPC address ENDPOINTS. Prints one "ok" or "not ok" line for each assertion.
// Topics and groups are created with remoting requests to the brokers in MASTERS.
package main

import (
	"context"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net"
	"os"
	"reflect"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	rocketmq "github.com/apache/rocketmq-clients/golang/v5"
	"github.com/apache/rocketmq-clients/golang/v5/credentials"
)

// Limit for every assertion. It is far above the expected times, because the machine may be busy.
const patience = 90 * time.Second

// The SDK writes every call into this file, and no setting changes that.
const sdkLog = "/tmp/rocketmq-logger.log"

var (
	ctx     = context.Background()
	run     = fmt.Sprintf("%x", time.Now().UnixMilli()&0xffffff)
	masters = strings.Fields(os.Getenv("MASTERS"))
	failed  atomic.Bool
)

// check runs an assertion, which fails by a panic.
func check(title string, body func()) {
	result := make(chan any, 1)
	go func() {
		defer func() { result <- recover() }()
		body()
	}()
	var why any
	select {
	case why = <-result:
	case <-time.After(patience):
		why = fmt.Sprintf("not finished within %v", patience)
	}
	if why == nil {
		fmt.Println("ok", title)
	} else {
		failed.Store(true)
		fmt.Printf("not ok %s: %s\n", title, strings.Join(strings.Fields(fmt.Sprint(why)), " "))
	}
}

func must(err error) {
	if err != nil {
		panic(err)
	}
}

func expect(what string, actual, expected any) {
	if !reflect.DeepEqual(actual, expected) {
		panic(fmt.Sprintf("%s: %v, expected %v", what, actual, expected))
	}
}

// ---- administration ----

// remoting sends one request on a connection of its own and returns the body of the answer.
func remoting(address string, code int, fields map[string]any, body []byte) []byte {
	header, err := json.Marshal(map[string]any{"code": code, "language": "JAVA", "version": 407, "opaque": 1, "flag": 0, "extFields": fields})
	must(err)
	connection, err := net.Dial("tcp", address)
	must(err)
	defer connection.Close()
	request := binary.BigEndian.AppendUint32(nil, uint32(4+len(header)+len(body)))
	request = binary.BigEndian.AppendUint32(request, uint32(len(header)))
	_, err = connection.Write(slices.Concat(request, header, body))
	must(err)
	var lengths struct{ Total, Header uint32 }
	must(binary.Read(connection, binary.BigEndian, &lengths))
	answer := make([]byte, lengths.Total-4)
	_, err = io.ReadFull(connection, answer)
	must(err)
	lengths.Header &= 0xffffff // the first byte is the encoding of the header
	var result struct{ Code int }
	must(json.Unmarshal(answer[:lengths.Header], &result))
	expect(fmt.Sprintf("code of the answer to request %d", code), result.Code, 0)
	return answer[lengths.Header:]
}

// create makes a topic and a consumer group of the same name on all masters.
func create(stem, kind string) string {
	return createOn(masters, stem, kind)
}

func createOn(brokers []string, stem, kind string) string {
	name := "SDK_GO_" + stem + "_" + run
	queues := 4
	if len(brokers) > 1 {
		// A simple consumer waits once for each queue of an empty broker before it asks the next broker.
		queues = 1
	}
	group, err := json.Marshal(map[string]any{"groupName": name, "consumeEnable": true, "consumeFromMinEnable": true,
		"consumeBroadcastEnable": true, "consumeMessageOrderly": kind == "FIFO", "retryQueueNums": 1, "retryMaxTimes": 16, "brokerId": 0,
		"whichBrokerWhenConsumeSlowly": 1, "notifyConsumerIdsChangedEnable": true})
	must(err)
	for _, broker := range brokers {
		remoting(broker, 17, map[string]any{"topic": name, "defaultTopic": "TBW102", "readQueueNums": queues, "writeQueueNums": queues, "perm": 6,
			"topicFilterType": "SINGLE_TAG", "topicSysFlag": 0, "order": false, "attributes": "+message.type=" + kind}, nil)
	}
	for _, broker := range masters {
		remoting(broker, 200, nil, group)
	}
	return name
}

// ---- clients ----

func config(topic string) *rocketmq.Config {
	return &rocketmq.Config{Endpoint: os.Getenv("ENDPOINTS"), ConsumerGroup: topic, Credentials: &credentials.SessionCredentials{}}
}

// producer needs a topic, because without one the SDK waits for ever for the server's settings.
func producer(topic string, options ...rocketmq.ProducerOption) rocketmq.Producer {
	p, err := rocketmq.NewProducer(config(topic), append(options, rocketmq.WithTopics(topic))...)
	must(err)
	must(p.Start())
	return p
}

func message(topic, body string) *rocketmq.Message {
	return &rocketmq.Message{Topic: topic, Body: []byte(body)}
}

func send(p rocketmq.Producer, m *rocketmq.Message) string {
	receipts, err := p.Send(ctx, m)
	must(err)
	return receipts[0].MessageID
}

type consumer struct{ rocketmq.SimpleConsumer }

func simple(topic string, filter *rocketmq.FilterExpression) consumer {
	c, err := rocketmq.NewSimpleConsumer(config(topic), rocketmq.WithSimpleAwaitDuration(5*time.Second),
		rocketmq.WithSimpleSubscriptionExpressions(map[string]*rocketmq.FilterExpression{topic: filter}))
	must(err)
	must(c.Start())
	return consumer{c}
}

// receive waits a few seconds for messages and hides them for 10 s.
func (c consumer) receive(limit int32) []*rocketmq.MessageView {
	messages, err := c.Receive(ctx, limit, 10*time.Second)
	if status, ok := rocketmq.AsErrRpcStatus(err); !ok || status.Code != 40401 { // the SDK makes an error of "no message"
		must(err)
	}
	return messages
}

// take receives and acknowledges messages until count have arrived.
func (c consumer) take(count int) (messages []*rocketmq.MessageView) {
	for len(messages) < count {
		for _, m := range c.receive(4) {
			must(c.Ack(ctx, m))
			messages = append(messages, m)
		}
	}
	return messages
}

// push starts a push consumer and returns what it receives.
func push(topic string, result func(*rocketmq.MessageView) rocketmq.ConsumerResult) func(count int) []*rocketmq.MessageView {
	deliveries := make(chan *rocketmq.MessageView, 100)
	listener := &rocketmq.FuncMessageListener{Consume: func(m *rocketmq.MessageView) rocketmq.ConsumerResult {
		deliveries <- m
		return result(m)
	}}
	c, err := rocketmq.NewPushConsumer(config(topic), rocketmq.WithPushMessageListener(listener),
		rocketmq.WithPushSubscriptionExpressions(map[string]*rocketmq.FilterExpression{topic: rocketmq.SUB_ALL}))
	must(err)
	must(c.Start())
	return func(count int) (messages []*rocketmq.MessageView) {
		for range count {
			messages = append(messages, <-deliveries)
		}
		return messages
	}
}

func texts(messages []*rocketmq.MessageView) string {
	var bodies []string
	for _, m := range messages {
		bodies = append(bodies, string(m.GetBody()))
	}
	slices.Sort(bodies)
	return strings.Join(bodies, " ")
}

// ---- assertions ----

func plain() {
	topic := create("plain", "NORMAL")
	send(producer(topic), message(topic, "hello"))
	expect("received", texts(simple(topic, rocketmq.SUB_ALL).take(1)), "hello")
}

func content() {
	topic := create("content", "NORMAL")
	m := message(topic, "\x00\xff binary")
	m.SetTag("TagA")
	m.SetKeys("key1", "key2")
	m.AddProperty("名", "值 =")
	id := send(producer(topic), m)
	c := simple(topic, rocketmq.SUB_ALL)
	got := c.take(1)[0]
	expect("id and body", []string{got.GetMessageId(), string(got.GetBody())}, []string{id, "\x00\xff binary"})
	expect("keys and tag", append(got.GetKeys(), *got.GetTag()), []string{"key1", "key2", "TagA"})
	expect("property", got.GetProperties()["名"], "值 =")
	expect("messages after the acknowledgement", texts(c.receive(16)), "")
}

func redelivery() {
	// A receive asks only one broker.
	topic := createOn(masters[len(masters)-1:], "again", "NORMAL")
	p, c := producer(topic), simple(topic, rocketmq.SUB_ALL)
	send(p, message(topic, "expiring"))
	begin := time.Now()
	expect("first", texts(c.receive(1)), "expiring")
	send(p, message(topic, "shortened"))
	shortened := c.receive(1)
	expect("second", texts(shortened), "shortened")
	must(c.ChangeInvisibleDuration(shortened[0], 2*time.Second))
	for _, body := range []string{"shortened", "expiring"} {
		again := c.take(1)
		expect("again", texts(again), body)
		expect("delivery attempt", again[0].GetDeliveryAttempt(), int32(2))
	}
	expect("the last one came too early", time.Since(begin) < 10*time.Second, false)
}

func filters(stem string, filter *rocketmq.FilterExpression, expected string) func() {
	return func() {
		topic := create(stem, "NORMAL")
		p, c := producer(topic), simple(topic, filter)
		for i := range 9 {
			m := message(topic, fmt.Sprint("ABC"[i%3:i%3+1], i))
			m.SetTag("ABC"[i%3 : i%3+1])
			m.AddProperty("size", fmt.Sprint(i))
			send(p, m)
		}
		got := c.take(len(strings.Fields(expected)))
		expect("received", texts(append(got, c.receive(16)...)), expected)
	}
}

// expectOrder sends messages in three groups and checks the order within each.
func expectOrder(topic string, take func(count int) []*rocketmq.MessageView) {
	p, groups := producer(topic), map[string]string{}
	for i := range 15 {
		m := message(topic, fmt.Sprint(" ", i))
		m.SetMessageGroup("xyz"[i%3 : i%3+1])
		send(p, m)
	}
	for _, m := range take(15) {
		groups[*m.GetMessageGroup()] += string(m.GetBody())
	}
	expect("received", groups, map[string]string{"x": " 0 3 6 9 12", "y": " 1 4 7 10 13", "z": " 2 5 8 11 14"})
}

func fifo() {
	topic := create("fifo", "FIFO")
	expectOrder(topic, simple(topic, rocketmq.SUB_ALL).take)
}

func pushFifo() {
	topic := create("pushfifo", "FIFO")
	// No message fails here: after a failure, this SDK goes on with the next message of the group.
	expectOrder(topic, push(topic, func(*rocketmq.MessageView) rocketmq.ConsumerResult { return rocketmq.SUCCESS }))
}

func pushing() {
	topic := create("push", "NORMAL")
	take := push(topic, func(m *rocketmq.MessageView) rocketmq.ConsumerResult {
		if string(m.GetBody()) == "3" && m.GetDeliveryAttempt() == 1 {
			return rocketmq.FAILURE
		}
		return rocketmq.SUCCESS
	})
	p := producer(topic)
	for i := range 6 {
		send(p, message(topic, fmt.Sprint(i)))
	}
	expect("received", texts(take(7)), "0 1 2 3 3 4 5")
}

func delay() {
	topic := create("delay", "DELAY")
	c, m, due := simple(topic, rocketmq.SUB_ALL), message(topic, "x"), time.Now().Add(4*time.Second)
	m.SetDelayTimestamp(due)
	send(producer(topic), m)
	c.take(1)
	expect("too early", time.Now().Before(due), false)
}

func transactions() {
	topic := create("trans", "TRANSACTION")
	checker := rocketmq.TransactionChecker{Check: func(m *rocketmq.MessageView) rocketmq.TransactionResolution {
		if string(m.GetBody()) == "undecided-kept" {
			return rocketmq.COMMIT
		}
		return rocketmq.ROLLBACK
	}}
	p := producer(topic, rocketmq.WithTransactionChecker(&checker))
	begin := func(body string) rocketmq.Transaction {
		transaction := p.BeginTransaction()
		_, err := p.SendWithTransaction(ctx, message(topic, body), transaction)
		must(err)
		return transaction
	}
	begin("undecided-dropped")
	begin("undecided-kept")
	must(begin("dropped").RollBack())
	must(begin("kept").Commit())
	c := simple(topic, rocketmq.SUB_ALL)
	got := map[string]bool{}
	for len(got) < 2 {
		for _, m := range c.take(1) {
			got[string(m.GetBody())] = true
		}
	}
	expect("received", got, map[string]bool{"kept": true, "undecided-kept": true})
}

func unknown() {
	_, err := producer(create("known", "NORMAL")).Send(ctx, message("SDK_GO_unknown", "x"))
	status, _ := rocketmq.AsErrRpcStatus(err)
	expect("code", status.GetCode(), int32(40402))
}

func main() {
	_, noLog := os.Stat(sdkLog)
	// First, because this setting is one for the whole process. By default the SDK uses TLS.
	rocketmq.EnableSsl = false
	check("plain text: a message is sent and received", plain)
	rocketmq.EnableSsl = true
	var running sync.WaitGroup
	start := func(title string, body func()) {
		running.Add(1)
		go func() {
			defer running.Done()
			check(title, body)
		}()
	}
	tags := rocketmq.NewFilterExpression("A || B")
	sql := rocketmq.NewFilterExpressionWithType("size > 3 AND TAGS <> 'C'", rocketmq.SQL92)
	start("simple consumer: id, body, tag, keys and property arrive unchanged, and once", content)
	start("simple consumer: what is not acknowledged comes again after its invisible time", redelivery)
	start("simple consumer: messages of a group arrive in order", fifo)
	start("push consumer: messages of a group arrive in order", pushFifo)
	start("push consumer: receives every message, and a failed one again", pushing)
	start("filter: tags", filters("tags", tags, "A0 A3 A6 B1 B4 B7"))
	start("filter: SQL92 on a property and the tag", filters("sql", sql, "A6 B4 B7"))
	start("delay: no message arrives before its time", delay)
	start("transaction: only committed messages arrive, and the server asks about undecided ones", transactions)
	start("send: an unknown topic is rejected with code 40402", unknown)
	running.Wait()
	if errors.Is(noLog, fs.ErrNotExist) {
		os.Remove(sdkLog)
	}
	if failed.Load() {
		os.Exit(1)
	}
}
