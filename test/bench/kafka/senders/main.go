// Synchronous senders: each has its own connection, sends one record to a random partition and waits for the
// acknowledgement. Requests are encoded in advance, so that the generator leaves most of the CPU to the broker.
package main

import (
	"bufio"
	"encoding/binary"
	"flag"
	"fmt"
	"hash/crc32"
	"io"
	"log"
	"math/rand"
	"net"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"
)

const produceVersion = 7

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

func encodeBatch(size int) []byte {
	record := kmsg.Record{Value: make([]byte, size)}
	record.Length = int32(len(record.AppendTo(nil)) - 1)
	now := time.Now().UnixMilli()
	batch := kmsg.RecordBatch{PartitionLeaderEpoch: -1, Magic: 2, FirstTimestamp: now, MaxTimestamp: now,
		ProducerID: -1, ProducerEpoch: -1, FirstSequence: -1, NumRecords: 1, Records: record.AppendTo(nil)}
	draft := batch.AppendTo(nil)
	// The length counts from byte 12, and the checksum from byte 21.
	batch.Length = int32(len(draft) - 12)
	batch.CRC = int32(crc32.Checksum(draft[21:], crc32.MakeTable(crc32.Castagnoli)))
	return batch.AppendTo(nil)
}

func encodeRequest(topic string, partition int, batch []byte) []byte {
	partitions := []kmsg.ProduceRequestTopicPartition{{Partition: int32(partition), Records: batch}}
	request := kmsg.ProduceRequest{Version: produceVersion, Acks: -1, TimeoutMillis: 60_000,
		Topics: []kmsg.ProduceRequestTopic{{Topic: topic, Partitions: partitions}}}
	return kmsg.NewRequestFormatter(kmsg.FormatterClientID("senders")).AppendRequest(nil, &request, 1)
}

func send(connection net.Conn, requests [][]byte, remaining *atomic.Int64) {
	reader, buffer := bufio.NewReader(connection), make([]byte, 1024)
	response := kmsg.ProduceResponse{Version: produceVersion}
	for remaining.Add(-1) >= 0 {
		_, err := connection.Write(requests[rand.Intn(len(requests))])
		check(err)
		_, err = io.ReadFull(reader, buffer[:8])
		check(err)
		body := buffer[:binary.BigEndian.Uint32(buffer)-4]
		_, err = io.ReadFull(reader, body)
		check(err)
		check(response.UnsafeReadFrom(body))
		if code := response.Topics[0].Partitions[0].ErrorCode; code != 0 {
			log.Fatalf("the broker answered with error code %d", code)
		}
	}
}

func main() {
	broker := flag.String("broker", "", "host:port")
	topics := flag.String("topics", "", "comma-separated names")
	partitions := flag.Int("partitions", 1, "partitions of each topic")
	senders := flag.Int("senders", 400, "connections")
	size := flag.Int("size", 1024, "bytes of a value")
	records := flag.Int64("records", 100_000, "records to send in total")
	flag.Parse()

	batch := encodeBatch(*size)
	var requests [][]byte
	for _, topic := range strings.Split(*topics, ",") {
		for partition := 0; partition < *partitions; partition++ {
			requests = append(requests, encodeRequest(topic, partition, batch))
		}
	}
	var remaining atomic.Int64
	remaining.Store(*records)
	var running sync.WaitGroup
	start := make(chan struct{})
	for i := 0; i < *senders; i++ {
		connection, err := net.Dial("tcp", *broker)
		check(err)
		running.Add(1)
		go func() {
			defer running.Done()
			<-start
			send(connection, requests, &remaining)
		}()
	}
	begin := time.Now()
	close(start)
	running.Wait()
	fmt.Printf("%.0f messages/s\n", float64(*records)/time.Since(begin).Seconds())
}
