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
	"math"
	"math/rand"
	"net"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"
)

const (
	produceVersion = 7
	retriesMax     = 100

	unknownPartition   = 3
	notLeader          = 6
	coordinatorLoading = 14
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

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
	batch.CRC = int32(crc32.Checksum(draft[21:], castagnoli))
	return batch.AppendTo(nil)
}

func encodeRequest(topic string, partition int, batch []byte) []byte {
	partitions := []kmsg.ProduceRequestTopicPartition{{Partition: int32(partition), Records: batch}}
	request := kmsg.ProduceRequest{Version: produceVersion, Acks: -1, TimeoutMillis: 60_000,
		Topics: []kmsg.ProduceRequestTopic{{Topic: topic, Partitions: partitions}}}
	return kmsg.NewRequestFormatter(kmsg.FormatterClientID("senders")).AppendRequest(nil, &request, 1)
}

// call sends one request in a version without tagged fields, and reads its response.
func call(connection net.Conn, request kmsg.Request) kmsg.Response {
	_, err := connection.Write(kmsg.NewRequestFormatter().AppendRequest(nil, request, 1))
	check(err)
	head := make([]byte, 8)
	_, err = io.ReadFull(connection, head)
	check(err)
	body := make([]byte, binary.BigEndian.Uint32(head)-4)
	_, err = io.ReadFull(connection, body)
	check(err)
	response := request.ResponseKind()
	check(response.ReadFrom(body))
	return response
}

func checkCode(code int16) {
	if code != 0 {
		log.Fatalf("the broker answered with error code %d", code)
	}
}

func logIn(connection net.Conn, user, password string) {
	checkCode(call(connection, &kmsg.SASLHandshakeRequest{Version: 1, Mechanism: "PLAIN"}).(*kmsg.SASLHandshakeResponse).ErrorCode)
	credentials := []byte("\x00" + user + "\x00" + password)
	checkCode(call(connection, &kmsg.SASLAuthenticateRequest{SASLAuthBytes: credentials}).(*kmsg.SASLAuthenticateResponse).ErrorCode)
}

// producer is the state of an idempotent sender.
type producer struct {
	id        int64
	sequences []int32
	frame     []byte
}

func newProducer(connection net.Conn, partitions int) *producer {
	response := call(connection, &kmsg.InitProducerIDRequest{ProducerID: -1, ProducerEpoch: -1}).(*kmsg.InitProducerIDResponse)
	if response.ErrorCode == coordinatorLoading {
		time.Sleep(100 * time.Millisecond)
		return newProducer(connection, partitions)
	}
	checkCode(response.ErrorCode)
	return &producer{id: response.ProducerID, sequences: make([]int32, partitions)}
}

// stamp returns a copy of the request, whose batch at the end has the producer's id and next sequence.
func (p *producer) stamp(request []byte, partition, batchBytes int) []byte {
	p.frame = append(p.frame[:0], request...)
	batch := p.frame[len(request)-batchBytes:]
	binary.BigEndian.PutUint64(batch[43:], uint64(p.id))
	binary.BigEndian.PutUint16(batch[51:], 0)
	binary.BigEndian.PutUint32(batch[53:], uint32(p.sequences[partition]))
	binary.BigEndian.PutUint32(batch[17:], crc32.Checksum(batch[21:], castagnoli))
	p.sequences[partition]++
	return p.frame
}

func send(connection net.Conn, next func() []byte, remaining *atomic.Int64) {
	reader, buffer := bufio.NewReader(connection), make([]byte, 1024)
	response := kmsg.ProduceResponse{Version: produceVersion}
	for retries := 0; remaining.Add(-1) >= 0; {
		frame := next()
	again:
		_, err := connection.Write(frame)
		check(err)
		_, err = io.ReadFull(reader, buffer[:8])
		check(err)
		body := buffer[:binary.BigEndian.Uint32(buffer)-4]
		_, err = io.ReadFull(reader, body)
		check(err)
		check(response.UnsafeReadFrom(body))
		code := response.Topics[0].Partitions[0].ErrorCode
		// Kafka opens a new topic's partitions some time after it has announced them.
		if (code == unknownPartition || code == notLeader) && retries < retriesMax {
			retries++
			time.Sleep(200 * time.Millisecond)
			goto again
		}
		checkCode(code)
	}
}

func main() {
	broker := flag.String("broker", "", "host:port; with those of a cluster, each sender keeps to the partitions that one of them leads")
	topics := flag.String("topics", "", "comma-separated names")
	partitions := flag.Int("partitions", 1, "partitions of each topic")
	senders := flag.Int("senders", 400, "connections")
	size := flag.Int("size", 1024, "bytes of a value")
	records := flag.Int64("records", 100_000, "records to send in total")
	user := flag.String("user", "", "logs in with SASL/PLAIN")
	password := flag.String("password", "", "the user's password")
	idempotent := flag.Bool("idempotent", false, "gives each sender a producer id")
	consume := flag.Bool("consume", false, "a consumer group reads along, and the run ends when it has every record")
	duration := flag.Duration("duration", 0, "instead of -records: prints the count of messages before and after this time")
	flag.Parse()
	if *duration > 0 {
		*records = math.MaxInt64
	}
	brokers := strings.Split(*broker, ",")
	dial := func(address string) net.Conn {
		connection, err := net.Dial("tcp", address)
		check(err)
		if *user != "" {
			logIn(connection, *user, *password)
		}
		return connection
	}

	batch := encodeBatch(*size)
	var requests [][]byte
	for _, topic := range strings.Split(*topics, ",") {
		for partition := 0; partition < *partitions; partition++ {
			requests = append(requests, encodeRequest(topic, partition, batch))
		}
	}
	led := map[string][][]byte{*broker: requests}
	if len(brokers) > 1 {
		for index, leader := range leaders(dial(brokers[0]), strings.Split(*topics, ","), *partitions) {
			led[leader] = append(led[leader], requests[index])
		}
	}
	var remaining, received atomic.Int64
	remaining.Store(*records)
	var running sync.WaitGroup
	start := make(chan struct{})
	for i := 0; i < *senders; i++ {
		address := brokers[i%len(brokers)]
		connection, requests := dial(address), led[address]
		next := func() []byte { return requests[rand.Intn(len(requests))] }
		if *idempotent {
			own := newProducer(connection, len(requests))
			next = func() []byte {
				partition := rand.Intn(len(requests))
				return own.stamp(requests[partition], partition, len(batch))
			}
		}
		running.Add(1)
		go func() {
			defer running.Done()
			<-start
			send(connection, next, &remaining)
		}()
	}
	var consumed <-chan struct{}
	if *consume {
		consumed = readAlong(*broker, strings.Split(*topics, ","), *records, &received)
	}
	begin := time.Now()
	close(start)
	if *duration > 0 {
		for _, pause := range []time.Duration{500 * time.Millisecond, *duration} {
			time.Sleep(pause)
			if *consume {
				fmt.Println(received.Load())
			} else {
				fmt.Println(*records - remaining.Load())
			}
		}
		return
	}
	running.Wait()
	if consumed != nil {
		<-consumed
	}
	fmt.Printf("%.0f messages/s\n", float64(*records)/time.Since(begin).Seconds())
}
