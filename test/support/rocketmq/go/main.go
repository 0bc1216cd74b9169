// Scenarios for rocketmq-client-go with its default options. With the argument "load", it runs the clients of load.go.
package main

import (
	"context"
	"fmt"
	"os"
	"regexp"
	"sort"
	"strings"
	"sync"
	"time"

	"github.com/apache/rocketmq-client-go/v2"
	"github.com/apache/rocketmq-client-go/v2/admin"
	"github.com/apache/rocketmq-client-go/v2/consumer"
	"github.com/apache/rocketmq-client-go/v2/primitive"
	"github.com/apache/rocketmq-client-go/v2/producer"
	"github.com/apache/rocketmq-client-go/v2/rlog"
)

var (
	servers  = strings.Split(os.Getenv("NAME_SERVERS"), ";")
	resolver = primitive.NewPassthroughResolver(servers)
	login    = primitive.Credentials{AccessKey: "app", SecretKey: os.Getenv("SECRET")}
	ctx      = context.Background()
)

type inbox chan *primitive.MessageExt

func check(err error) {
	if err != nil {
		panic(err)
	}
}

func must[T any](value T, err error) T {
	check(err)
	return value
}

func equal(expected, actual any) {
	if fmt.Sprint(expected) != fmt.Sprint(actual) {
		panic(fmt.Sprintf("expected %v, got %v", expected, actual))
	}
}

func (messages inbox) next() *primitive.MessageExt {
	select {
	case message := <-messages:
		return message
	case <-time.After(70 * time.Second):
		panic("no message arrived")
	}
}

func (messages inbox) sortedBodies(count int) []string {
	var bodies []string
	for len(bodies) < count {
		bodies = append(bodies, string(messages.next().Body))
	}
	sort.Strings(bodies)
	return bodies
}

func resize(topic string, queues int) {
	tool := must(admin.NewAdmin(admin.WithResolver(resolver), admin.WithCredentials(login)))
	check(tool.CreateTopic(ctx, admin.WithTopicCreate(topic), admin.WithBrokerAddrCreate(servers[0]),
		admin.WithReadQueueNums(queues), admin.WithWriteQueueNums(queues)))
	time.Sleep(time.Second)
}

func producerOptions(name string) []producer.Option {
	return []producer.Option{producer.WithNsResolver(resolver), producer.WithCredentials(login),
		producer.WithGroupName(name), producer.WithInstanceName(name + "-producer")}
}

func consumerOptions(group string) []consumer.Option {
	return []consumer.Option{consumer.WithNsResolver(resolver), consumer.WithCredentials(login),
		consumer.WithGroupName(group), consumer.WithInstance(group)}
}

func newProducer(name string, more ...producer.Option) rocketmq.Producer {
	client := must(rocketmq.NewProducer(append(producerOptions(name), more...)...))
	check(client.Start())
	return client
}

func message(topic, body string) *primitive.Message { return primitive.NewMessage(topic, []byte(body)) }

// The handler fails for the body "poison".
func consume(group, topic string, selector consumer.MessageSelector, more ...consumer.Option) inbox {
	received := make(inbox, 10_000)
	client := must(rocketmq.NewPushConsumer(append(consumerOptions(group), more...)...))
	check(client.Subscribe(topic, selector, func(_ context.Context, all ...*primitive.MessageExt) (consumer.ConsumeResult, error) {
		received <- all[0]
		if string(all[0].Body) == "poison" {
			return consumer.ConsumeRetryLater, nil
		}
		return consumer.ConsumeSuccess, nil
	}))
	check(client.Start())
	return received
}

var everything = consumer.MessageSelector{}

func normal(name string) {
	sender := newProducer(name)
	must(sender.SendSync(ctx, message(name, "before the consumer").WithDelayTimeLevel(1)))
	received := consume(name, name, everything)
	equal("1", received.next().GetProperty("DELAY"))
	must(sender.SendSync(ctx, message(name, "batch 1"), message(name, "batch 2")))
	check(sender.SendOneWay(ctx, message(name, "one-way")))
	equal([]string{"batch 1", "batch 2", "one-way"}, received.sortedBodies(3))
}

func addedQueues(name string) {
	received := consume(name, name, everything)
	must(newProducer(name).SendSync(ctx, message(name, "first")))
	received.next()
	resize(name, 8)
	sender := newProducer(name + "-later")
	var expected []string
	for number := 10; number < 90; number++ {
		expected = append(expected, fmt.Sprint(number))
		must(sender.SendSync(ctx, message(name, fmt.Sprint(number))))
	}
	equal(expected, received.sortedBodies(len(expected)))
}

func ordered(name string) {
	sender := newProducer(name, producer.WithQueueSelector(producer.NewHashQueueSelector()))
	for number := 0; number < 20; number++ {
		must(sender.SendSync(ctx, message(name, fmt.Sprint(number)).WithShardingKey("key")))
	}
	received := consume(name, name, everything, consumer.WithConsumerOrder(true))
	for number := 0; number < 20; number++ {
		equal(number, string(received.next().Body))
	}
}

func filters(name string) {
	sender := newProducer(name)
	for number := 0; number < 6; number++ {
		one := message(name, fmt.Sprint(number)).WithTag(fmt.Sprint("tag", number%3))
		one.WithProperty("n", fmt.Sprint(number))
		must(sender.SendSync(ctx, one))
	}
	equal([]int{2, 5}, consume(name, name, consumer.MessageSelector{Type: consumer.TAG, Expression: "tag2"}).sortedBodies(2))
	equal([]int{4, 5}, consume(name+"-sql", name, consumer.MessageSelector{Type: consumer.SQL92, Expression: "n > 3L"}).sortedBodies(2))
}

func retry(name string) {
	must(newProducer(name).SendSync(ctx, message(name, "poison")))
	received := consume(name, name, everything, consumer.WithMaxReconsumeTimes(2))
	for attempt := 0; attempt <= 2; attempt++ {
		equal(attempt, received.next().ReconsumeTimes)
	}
}

func pull(name string) {
	must(newProducer(name).SendSync(ctx, message(name, "pulled")))
	// The pull consumer does not sign its route requests, so it shares the producer's instance, which does.
	client := must(rocketmq.NewPullConsumer(append(consumerOptions(name), consumer.WithInstance(name+"-producer"))...))
	check(client.Subscribe(name, everything))
	check(client.Start())
	equal("pulled", string(must(client.Poll(ctx, time.Minute)).GetMsgList()[0].Body))
}

type commitOnCheck struct{}

func (commitOnCheck) ExecuteLocalTransaction(*primitive.Message) primitive.LocalTransactionState {
	return primitive.UnknowState
}

func (commitOnCheck) CheckLocalTransaction(*primitive.MessageExt) primitive.LocalTransactionState {
	return primitive.CommitMessageState
}

func transactional(name string) {
	sender := must(rocketmq.NewTransactionProducer(commitOnCheck{}, producerOptions(name)...))
	check(sender.Start())
	must(sender.SendMessageInTransaction(ctx, message(name, "checked")))
	equal("checked", string(consume(name, name, everything).next().Body))
}

func trace(name string) {
	config := &primitive.TraceConfig{Access: primitive.Local, Resolver: resolver, Credentials: login}
	sent := must(newProducer(name, producer.WithTrace(config)).SendSync(ctx, message(name, "traced")))
	for traces := consume(name, "RMQ_SYS_TRACE_TOPIC", everything); !strings.Contains(string(traces.next().Body), sent.MsgID); {
	}
}

func main() {
	rlog.SetLogLevel("fatal")
	if len(os.Args) > 1 {
		load()
	}
	scenarios := map[string]func(string){"normal": normal, "added-queues": addedQueues, "ordered": ordered,
		"filters": filters, "retry": retry, "pull": pull, "transactional": transactional, "trace": trace}
	var running sync.WaitGroup
	status := 0
	for title, scenario := range scenarios {
		if !regexp.MustCompile(os.Getenv("SCENARIOS")).MatchString(title) {
			continue
		}
		running.Add(1)
		go func(title string, scenario func(string)) {
			defer running.Done()
			defer func() {
				if problem := recover(); problem != nil {
					status = 1
					fmt.Fprintf(os.Stderr, "  FAILED: %s: %v\n", title, problem)
				}
			}()
			scenario("rocketmq-go-" + title)
			fmt.Fprintln(os.Stderr, "  passed: "+title)
		}(title, scenario)
	}
	running.Wait()
	os.Exit(status)
}
