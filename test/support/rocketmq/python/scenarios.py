"""Scenarios for the 5.x Python client. The runner has created the topics, and made the group of `ordered` a FIFO group."""
import os, queue, re, sys, time, traceback
from rocketmq import (ClientConfiguration, ConsumeResult, Credentials, FilterExpression, Message, MessageListener, Producer,
                      PushConsumer, SimpleConsumer, TransactionChecker, TransactionResolution)

CONFIG = ClientConfiguration(os.environ['GRPC_SERVERS'], Credentials('app', os.environ['SECRET']), request_timeout=30)


def equal(expected, actual):
    assert expected == actual, f'expected {expected}, got {actual}'


def started(client):
    client.startup()
    return client


def message(topic, body, **fields):
    one = Message()
    one.topic, one.body = topic, body.encode()
    for name, value in fields.items():
        setattr(one, name, value)
    return one


class Inbox(MessageListener):
    """A push consumer whose handler fails for the first delivery of "flaky"."""

    def __init__(self, name):
        self.received = queue.Queue()
        started(PushConsumer(CONFIG, name, self, {name: FilterExpression()}))

    def consume(self, one):
        self.received.put(one.body.decode())
        return ConsumeResult.FAILURE if one.body == b'flaky' and one.delivery_attempt == 1 else ConsumeResult.SUCCESS

    def take(self, count):
        return [self.received.get(timeout=50) for _ in range(count)]


def normal(name):
    producer = started(Producer(CONFIG, (name,)))
    producer.send(message(name, 'filtered', tag='other'))
    sent = producer.send(message(name, 'wanted', tag='tag'))
    consumer = started(SimpleConsumer(CONFIG, name, {name: FilterExpression('tag')}))
    [got] = consumer.receive(8, 60)
    equal((b'wanted', sent.message_id), (got.body, got.message_id))
    consumer.change_invisible_duration(got, 120)
    consumer.ack(got)


def retry(name):
    started(Producer(CONFIG, (name,))).send(message(name, 'flaky'))
    equal(['flaky', 'flaky'], Inbox(name).take(2))


def ordered(name):
    producer, bodies = started(Producer(CONFIG, (name,))), [str(number) for number in range(40)]
    for body in bodies:
        producer.send(message(name, body, message_group='key'))
    equal(bodies, Inbox(name).take(len(bodies)))


def delayed(name):
    due = int(time.time()) + 4
    started(Producer(CONFIG, (name,))).send(message(name, 'late', delivery_timestamp=due))
    equal(['late'], Inbox(name).take(1))
    equal(True, time.time() >= due)


class Commit(TransactionChecker):
    def check(self, one):
        return TransactionResolution.COMMIT


def transactional(name):
    producer = started(Producer(CONFIG, (name,), checker=Commit()))
    for body in ('committed', 'orphan'):
        transaction = producer.begin_transaction()
        producer.send(message(name, body), transaction)
        if body == 'committed':
            transaction.commit()
    equal(['committed', 'orphan'], sorted(Inbox(name).take(2)))


def play(scenario):
    try:
        scenario(f'rocketmq-python-{scenario.__name__}')
        print(f'  passed: {scenario.__name__}', file=sys.stderr, flush=True)
        return True
    except Exception:
        print(f'  FAILED: {scenario.__name__}\n{traceback.format_exc()}', file=sys.stderr, flush=True)
        return False


chosen = [one for one in (normal, retry, ordered, delayed, transactional) if re.match(os.environ['SCENARIOS'], one.__name__)]
# The clients' threads would keep the process alive.
os._exit(0 if all([play(one) for one in chosen]) else 1)
