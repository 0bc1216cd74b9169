"""librdkafka with its default settings, with the arguments, input and output of Echo.java."""
import sys
import threading

from confluent_kafka import Consumer, Producer

server, topic, authority, user, password = sys.argv[1:]
settings = {'bootstrap.servers': server, 'security.protocol': 'SASL_SSL', 'sasl.mechanism': 'PLAIN', 'ssl.ca.location': authority,
            'sasl.username': user, 'sasl.password': password}


def say(text):
    sys.stdout.write(f'{text}\n')
    sys.stdout.flush()


def consume():
    consumer = Consumer({**settings, 'group.id': topic})
    consumer.subscribe([topic])
    while True:
        message = consumer.poll(1)
        if message is not None:
            say(f'error {message.error()}' if message.error() else f'received {message.value().decode()}')


threading.Thread(target=consume, daemon=True).start()
producer = Producer(settings)
for line in sys.stdin:
    producer.produce(topic, line.strip(), on_delivery=lambda error, _: say(f'failed {error}' if error else 'sent'))
    producer.flush()
