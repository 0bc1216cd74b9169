// The Go clients of failover.ts. rocketmq-client-go has no POP consumer.
package main

import (
	"fmt"
	"time"

	"github.com/apache/rocketmq-client-go/v2/consumer"
)

const loadTopic = "load"

func load() {
	for group, isOrderly := range map[string]bool{"go-push": false, "go-orderly": true} {
		go func(group string, received inbox) {
			for one := range received {
				fmt.Printf("received %s %s\n", group, one.Body)
			}
		}(group, consume(group, loadTopic, everything, consumer.WithConsumerOrder(isOrderly)))
	}
	sender := newProducer("go-producer")
	for number := 0; ; number++ {
		body := fmt.Sprint("go-", number)
		if _, err := sender.SendSync(ctx, message(loadTopic, body)); err == nil {
			fmt.Printf("sent go-producer %s\n", body)
		}
		time.Sleep(20 * time.Millisecond)
	}
}
