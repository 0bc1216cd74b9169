"""Checks pika against the broker on the given local port."""
import sys
from datetime import datetime
from decimal import Decimal

import pika

connection = pika.BlockingConnection(pika.ConnectionParameters("127.0.0.1", int(sys.argv[1])))
channel = connection.channel()
channel.confirm_delivery()
channel.basic_qos(prefetch_count=1)

for kind, binding, expected in [("fanout", "", [b"a.b", b"c"]), ("direct", "c", [b"c"]), ("topic", "a.*", [b"a.b"])]:
    channel.exchange_declare(kind, kind)
    queue = channel.queue_declare("", exclusive=True).method.queue
    channel.queue_bind(queue, kind, binding)
    for key in ["a.b", "c"]:
        channel.basic_publish(kind, key, key)
    assert list(iter(lambda: channel.basic_get(queue, auto_ack=True)[2], None)) == expected, kind

try:
    channel.basic_publish("", "nowhere", "x", mandatory=True)
    raise AssertionError("the message was not returned")
except pika.exceptions.UnroutableError:
    pass

replies = []


def serve(_, method, properties, body):
    if not method.redelivered:
        return channel.basic_nack(method.delivery_tag)
    assert properties.headers["price"] == Decimal("1.25") and properties.headers["at"].year == 2020
    channel.basic_publish("", properties.reply_to, body.upper())
    channel.basic_ack(method.delivery_tag)


channel.queue_declare("rpc", durable=True)
channel.basic_consume("rpc", serve)
channel.basic_consume("amq.rabbitmq.reply-to", lambda *delivery: replies.append(delivery[3]), auto_ack=True)
headers = {"price": Decimal("1.25"), "at": datetime(2020, 6, 1)}
channel.basic_publish("", "rpc", "ping", pika.BasicProperties(reply_to="amq.rabbitmq.reply-to", headers=headers))
while not replies:
    connection.process_data_events(1)
assert replies == [b"PING"]
connection.close()
