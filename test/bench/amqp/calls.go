// The workloads in which a client waits for the broker at each step. Messages are transient, without confirms or acks.
package main

import (
	"log"
	"slices"
	"sync/atomic"
	"time"
)

const (
	directReplyTo = "amq.rabbitmq.reply-to"
	replyToFlag   = uint16(0x0200)
	// A content header's class, weight, body size and property flags.
	contentHeaderBytes = 14
)

func shortString(bytes []byte) string {
	return string(bytes[1 : 1+int(bytes[0])])
}

func (c *connection) publish(queue, replyTo string) {
	header := []any{uint16(basicPublish >> 16), uint16(0), uint64(bodyBytes), uint16(0)}
	if replyTo != "" {
		header = append(header[:3], replyToFlag, replyTo)
	}
	c.write(slices.Concat(method(basicPublish, uint16(0), "", queue, false), frame(headerFrame, 1, header...),
		frame(bodyFrame, 1, [bodyBytes]byte{})))
}

// Waits for a message, and returns its reply-to property, which must be its only one.
func (c *connection) receive() (replyTo string) {
	for {
		kind, _, payload := c.next()
		if kind == headerFrame && len(payload) > contentHeaderBytes+1 {
			replyTo = shortString(payload[contentHeaderBytes:])
		} else if kind == bodyFrame {
			return replyTo
		}
	}
}

func (c *connection) subscribe(queue string) {
	c.call(basicConsume, uint16(0), queue, "", noAck, []byte{})
}

func (c *connection) serve() {
	for {
		if replyTo := c.receive(); replyTo != "" {
			c.publish(replyTo, "")
		} else {
			delivered.Add(1)
		}
	}
}

func (c *connection) request(queue, replyTo string) {
	c.publish(queue, replyTo)
	c.receive()
	delivered.Add(1)
}

// Returns one step of the workload.
func (c *connection) stepOf(workload, queue string) func() {
	switch workload {
	case "reply-to":
		c.subscribe(directReplyTo)
		return func() { c.request(queue, directReplyTo) }
	case "reply-queue":
		return func() {
			replies := shortString(c.call(queueDeclare, uint16(0), "", exclusive, []byte{}))
			c.subscribe(replies)
			c.request(queue, replies)
			c.call(queueDelete, uint16(0), replies, false)
		}
	case "declare":
		return func() {
			c.call(queueDeclare, uint16(0), queue, durable, []byte{})
			c.publish(queue, "")
		}
	}
	log.Fatalf("-calls must be reply-to, reply-queue or declare, got %q", workload)
	return nil
}

func runCalls(workload, queue string) {
	server, client := open(), open()
	server.call(queueDeclare, uint16(0), queue, durable, []byte{})
	server.subscribe(queue)
	go server.serve()
	step := client.stepOf(workload, queue)
	var isOver atomic.Bool
	go func() {
		time.Sleep(*warmUp)
		report()
		time.Sleep(*duration)
		report()
		isOver.Store(true)
	}()
	for !isOver.Load() {
		step()
	}
	client.call(queueDelete, uint16(0), queue, false)
}
