"""Publishes rising numbers with QoS 1 until its input closes, and prints how many once all are acknowledged."""
import select
import sys
import threading

from paho.mqtt.client import CallbackAPIVersion, Client

acknowledged = threading.Semaphore(0)
client = Client(CallbackAPIVersion.VERSION2, "publisher", clean_session=False)
client.on_publish = lambda *_: acknowledged.release()
client.reconnect_delay_set(1, 1)
client.connect("127.0.0.1", int(sys.argv[1]))
client.loop_start()
count = 0
while not select.select([sys.stdin], [], [], 0.02)[0]:
    client.publish("numbers", str(count), qos=1)
    count += 1
for _ in range(count):
    acknowledged.acquire()
print(count)
