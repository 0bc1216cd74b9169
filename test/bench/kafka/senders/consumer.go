package main

import (
	"context"
	"fmt"
	"os"
	"sync"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

// fetchWatcher signals the first response to a fetch, which the client sends once it knows its start offsets.
type fetchWatcher struct {
	once    sync.Once
	fetched chan struct{}
}

func (w *fetchWatcher) OnBrokerE2E(_ kgo.BrokerMetadata, key int16, _ kgo.BrokerE2E) {
	if key == 1 {
		w.once.Do(func() { close(w.fetched) })
	}
}

// readAlong joins a new group at the end of the topics, which commits every five seconds. It returns once the consumer is
// fetching. The channel is closed when it has received that many records.
func readAlong(broker string, topics []string, records int64, received *atomic.Int64) <-chan struct{} {
	watcher := &fetchWatcher{fetched: make(chan struct{})}
	client, err := kgo.NewClient(
		kgo.SeedBrokers(broker),
		kgo.ConsumerGroup(fmt.Sprint("senders-", os.Getpid())),
		kgo.ConsumeTopics(topics...),
		kgo.ConsumeResetOffset(kgo.NewOffset().AtEnd()),
		kgo.FetchMaxWait(500*time.Millisecond),
		kgo.WithHooks(watcher),
	)
	check(err)
	done := make(chan struct{})
	go func() {
		defer close(done)
		for received.Load() < records {
			fetches := client.PollFetches(context.Background())
			check(fetches.Err())
			received.Add(int64(fetches.NumRecords()))
		}
	}()
	<-watcher.fetched
	time.Sleep(time.Second)
	return done
}
