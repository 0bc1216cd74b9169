// An AMQP 0-9-1 load generator. Each queue has one consumer, and publishers take the queues in turn. Frames are encoded
// in advance and barely parsed, so that most of the CPU is left to the broker. It prints the number of messages that
// are both delivered and confirmed twice: after the warm-up, and at the end.
package main

import (
	"bufio"
	"bytes"
	"encoding/binary"
	"flag"
	"fmt"
	"io"
	"log"
	"net"
	"os"
	"runtime"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"time"
)

const (
	methodFrame, headerFrame, bodyFrame = 1, 2, 3
	bodyBytes                           = 100
	prefetch                            = 250
)

// Flags of queue.declare and basic.consume.
const durable, exclusive, noAck = byte(2), byte(4), byte(2)

// A method's class and id.
const (
	connectionStartOk, connectionTuneOk = 10<<16 | 11, 10<<16 | 31
	connectionOpen, connectionClose     = 10<<16 | 40, 10<<16 | 50
	channelOpen, channelClose           = 20<<16 | 10, 20<<16 | 40
	queueDeclare, queueDelete           = 50<<16 | 10, 50<<16 | 40
	basicQos, basicConsume              = 60<<16 | 10, 60<<16 | 20
	basicPublish, basicAck, basicNack   = 60<<16 | 40, 60<<16 | 80, 60<<16 | 120
	confirmSelect                       = 85<<16 | 10
)

var (
	port        = flag.String("port", "5672", "the broker's port on 127.0.0.1; connections take those of a comma-separated list in turn")
	publishers  = flag.Int("publishers", 1, "publishing connections")
	queues      = flag.Int("queues", 1, "queues")
	unconfirmed = flag.Int("unconfirmed", 0, "per publisher; 0 means transient messages, no confirms and no acks")
	undelivered = flag.Int("undelivered", 1000, "per publisher")
	rate        = flag.Int("rate", 0, "messages per second of each publisher; 0 means as many as possible")
	calls       = flag.String("calls", "", "runs a workload of calls.go instead: reply-to, reply-queue or declare")
	queueType   = flag.String("queue-type", "", "the queues' x-queue-type, such as quorum")
	warmUp      = flag.Duration("warm-up", 500*time.Millisecond, "")
	duration    = flag.Duration("duration", 3*time.Second, "")

	opened, confirmed, delivered atomic.Int64
)

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

// A string is encoded as a short string, and a byte slice as a long one.
func frame(kind byte, channel uint16, fields ...any) []byte {
	var payload bytes.Buffer
	for _, field := range fields {
		switch value := field.(type) {
		case string:
			payload.WriteByte(byte(len(value)))
			payload.WriteString(value)
		case []byte:
			payload.Write(binary.BigEndian.AppendUint32(nil, uint32(len(value))))
			payload.Write(value)
		default:
			check(binary.Write(&payload, binary.BigEndian, value))
		}
	}
	head := binary.BigEndian.AppendUint32(binary.BigEndian.AppendUint16([]byte{kind}, channel), uint32(payload.Len()))
	return slices.Concat(head, payload.Bytes(), []byte{0xce})
}

func method(id uint32, fields ...any) []byte {
	channel := uint16(1)
	if id>>16 == connectionOpen>>16 {
		channel = 0
	}
	return frame(methodFrame, channel, append([]any{id}, fields...)...)
}

type connection struct {
	socket net.Conn
	input  *bufio.Reader
	buffer []byte
}

func (c *connection) write(frames []byte) {
	_, err := c.socket.Write(frames)
	check(err)
}

// Returns the next frame's type and payload, and for a method its id. The payload is valid until the next call.
func (c *connection) next() (kind byte, id uint32, payload []byte) {
	_, err := io.ReadFull(c.input, c.buffer[:7])
	check(err)
	kind, payload = c.buffer[0], c.buffer[:binary.BigEndian.Uint32(c.buffer[3:])+1]
	_, err = io.ReadFull(c.input, payload)
	check(err)
	if kind == methodFrame {
		id, payload = binary.BigEndian.Uint32(payload), payload[4:]
	}
	if id == connectionClose || id == channelClose || id == basicNack {
		log.Fatalf("the broker sent method %d.%d: %q", id>>16, id&0xffff, payload)
	}
	return kind, id, payload
}

// Returns the fields of the reply, whose id follows that of its request.
func (c *connection) call(id uint32, fields ...any) []byte {
	c.write(method(id, fields...))
	for {
		if _, reply, payload := c.next(); reply == id+1 {
			return payload
		}
	}
}

func open() *connection {
	ports := strings.Split(*port, ",")
	socket, err := net.Dial("tcp", "127.0.0.1:"+ports[int(opened.Add(1))%len(ports)])
	check(err)
	c := &connection{socket, bufio.NewReaderSize(socket, 64<<10), make([]byte, 4096)}
	c.write([]byte("AMQP\x00\x00\x09\x01"))
	c.next()
	c.write(method(connectionStartOk, []byte{}, "PLAIN", []byte("\x00guest\x00guest"), "en_US"))
	c.next()
	c.write(method(connectionTuneOk, uint16(1), uint32(131072), uint16(0)))
	c.call(connectionOpen, "/", "", false)
	c.call(channelOpen, "")
	return c
}

type publisher struct {
	*connection
	sync.Mutex
	// Enough copies of the message for the largest write.
	messages                         []byte
	size, sent, confirmed, delivered int
}

// The body starts with the publisher's number.
func newPublisher(number int, queue string) *publisher {
	header := []any{uint16(basicPublish >> 16), uint16(0), uint64(bodyBytes), uint16(0)}
	p := &publisher{connection: open()}
	if *unconfirmed > 0 {
		header = append(header[:3], uint16(0x1000), byte(2))
		p.call(confirmSelect, false)
	}
	message := slices.Concat(method(basicPublish, uint16(0), "", queue, false), frame(headerFrame, 1, header...),
		frame(bodyFrame, 1, uint32(number), [bodyBytes - 4]byte{}))
	p.size, p.messages = len(message), bytes.Repeat(message, *undelivered)
	return p
}

// Notes progress, and sends what the limits then allow.
func (p *publisher) advance(confirms, deliveries int) {
	p.Lock()
	defer p.Unlock()
	p.confirmed += confirms
	p.delivered += deliveries
	limit := p.delivered + *undelivered
	if *unconfirmed > 0 {
		limit = min(limit, p.confirmed+*unconfirmed)
	}
	if *rate == 0 && limit > p.sent {
		p.write(p.messages[:(limit-p.sent)*p.size])
		p.sent = limit
	}
}

// Go's timers are too coarse for one message per millisecond.
func (p *publisher) pace() {
	for due := time.Now(); ; due = due.Add(time.Second / time.Duration(*rate)) {
		wait := syscall.NsecToTimespec(max(0, time.Until(due).Nanoseconds()))
		for syscall.Nanosleep(&wait, &wait) == syscall.EINTR {
		}
		p.write(p.messages[:p.size])
	}
}

// The messages for one queue are confirmed in order.
func (p *publisher) readConfirms() {
	for counted := 0; ; {
		if _, id, payload := p.next(); id == basicAck && int(binary.BigEndian.Uint64(payload)) > counted {
			count := int(binary.BigEndian.Uint64(payload)) - counted
			counted += count
			confirmed.Add(int64(count))
			p.advance(count, 0)
		}
	}
}

func (c *connection) consume(all []*publisher) {
	counts := map[uint32]int{}
	for tag := uint64(0); ; {
		if kind, _, payload := c.next(); kind == bodyFrame {
			counts[binary.BigEndian.Uint32(payload)]++
			if tag++; *unconfirmed > 0 && tag%(prefetch/2) == 0 {
				c.write(method(basicAck, tag, true))
			}
		}
		if c.input.Buffered() > 0 {
			continue
		}
		for number, count := range counts {
			delivered.Add(int64(count))
			all[number].advance(0, count)
		}
		clear(counts)
	}
}

// Returns a field table, without its length.
func queueArguments() []byte {
	if *queueType == "" {
		return nil
	}
	const name, longString = "x-queue-type", "S"
	field := append([]byte{byte(len(name))}, name+longString...)
	return append(binary.BigEndian.AppendUint32(field, uint32(len(*queueType))), *queueType...)
}

func report() {
	if *unconfirmed > 0 {
		fmt.Println(min(confirmed.Load(), delivered.Load()))
	} else {
		fmt.Println(delivered.Load())
	}
}

func main() {
	flag.Parse()
	// One thread spends less on scheduling. A paced publisher needs another, which sleeps.
	runtime.GOMAXPROCS(1 + min(1, *rate))
	name := func(number int) string { return fmt.Sprint("bench-", os.Getpid(), "-", number%*queues) }
	if *calls != "" {
		runCalls(*calls, name(0))
		return
	}
	all := make([]*publisher, *publishers)
	for number := range all {
		all[number] = newPublisher(number, name(number))
	}
	for number := range *queues {
		c, flags := open(), noAck
		c.call(queueDeclare, uint16(0), name(number), durable, queueArguments())
		if *unconfirmed > 0 {
			c.call(basicQos, uint32(0), uint16(prefetch), false)
			flags = 0
		}
		c.call(basicConsume, uint16(0), name(number), "", flags, []byte{})
		go c.consume(all)
	}
	for _, p := range all {
		go p.readConfirms()
		p.advance(0, 0)
		if *rate > 0 {
			go p.pace()
		}
	}
	time.Sleep(*warmUp)
	report()
	time.Sleep(*duration)
	report()
	cleaner := open()
	for _, p := range all {
		p.Lock()
	}
	for number := range *queues {
		cleaner.call(queueDelete, uint16(0), name(number), false)
	}
}
