"""Checks paho against a node with each MQTT version. Usage: mqtt.py TRANSPORT PORT"""
import queue
import socket
import sys

import paho.mqtt.client as paho
from paho.mqtt.packettypes import PacketTypes
from paho.mqtt.properties import Properties

TRANSPORT, PORT = sys.argv[1], int(sys.argv[2])
WAIT_SECONDS = 60


class Device:
    """A client with a persistent session."""

    def __init__(self, version, name, will=None):
        self.events = queue.Queue()
        is_v5 = version == paho.MQTTv5
        client = self.client = paho.Client(
            paho.CallbackAPIVersion.VERSION2, name, clean_session=None if is_v5 else False,
            protocol=version, transport=TRANSPORT, reconnect_on_failure=False,
        )
        client.on_connect = lambda _client, _data, _flags, code, _properties: self.events.put(code.value)
        client.on_subscribe = lambda _client, _data, _id, codes, _properties: self.events.put(codes[0].value)
        client.on_message = lambda _client, _data, message: self.events.put((message.payload, message.qos, message.retain))
        if will:
            client.will_set(will, b"gone", qos=1)
        properties = Properties(PacketTypes.CONNECT)
        properties.SessionExpiryInterval = 600
        client.connect("127.0.0.1", PORT, **({"clean_start": False, "properties": properties} if is_v5 else {}))
        client.loop_start()
        self.expect(0)

    def expect(self, expected):
        event = self.events.get(timeout=WAIT_SECONDS)
        assert event == expected, f"expected {expected}, got {event}"

    def publish(self, *args):
        self.client.publish(*args).wait_for_publish(WAIT_SECONDS)

    def close(self):
        self.client.disconnect()
        self.client.loop_stop()


for version in (paho.MQTTv31, paho.MQTTv311, paho.MQTTv5):
    topic = f"{TRANSPORT}{int(version)}"
    publisher = Device(version, f"{topic}-p", will=topic)
    publisher.publish(topic, b"retained", 0, True)
    publisher.publish("other", b"", 1)
    subscriber = Device(version, topic)
    subscriber.client.subscribe(topic, 2)
    subscriber.expect(2)
    subscriber.expect((b"retained", 0, True))
    subscriber.close()
    for qos in (1, 2):
        publisher.publish(topic, b"backlog", qos)
    subscriber = Device(version, topic)
    for qos in (1, 2):
        subscriber.expect((b"backlog", qos, False))
    socket.fromfd(publisher.client.socket().fileno(), socket.AF_INET, socket.SOCK_STREAM).shutdown(socket.SHUT_RDWR)
    subscriber.expect((b"gone", 1, False))
    subscriber.close()
