/** One message and all that follows from it are one trace. */
import { setImmediate } from 'node:timers/promises';
import { context, propagation, SpanKind, SpanStatusCode, trace } from '@opentelemetry/api';
import { AsyncLocalStorageContextManager } from '@opentelemetry/context-async-hooks';
import { W3CTraceContextPropagator } from '@opentelemetry/core';
import { BasicTracerProvider, InMemorySpanExporter, SimpleSpanProcessor } from '@opentelemetry/sdk-trace-base';
import test from 'ava';
import { defineActors } from '../../../src/plugins/index.ts';
import { ActorWorld } from '../../support/plugins/actor-world.ts';

const parentOf = (digit: string) => `00-${digit.repeat(32)}-${'1'.repeat(16)}-01`;

const plugin = defineActors({
  name: 'a',
  initial: () => 0,
  async receive(message, self) {
    await setImmediate();
    trace.getTracer('user').startSpan('query').end();
    if (self.key === 'second' && self.attempt === 1) throw new Error('down');
    self.publish({ topic: 'out', value: `${self.key} ${message.text()}` });
    if (message.text() !== 'place') return self.setAlarm(2_000, { name: String(message.text()) });
    self.send('second', 'reserve');
    self.publish({ topic: 'out', value: 'own', headers: { traceparent: parentOf('c') } });
  },
  alarm: (self, name) => self.publish({ topic: 'out', value: `alarm ${name}` }),
});

/** Returns the trace of each output by its value, as the first digit of the trace's id. */
async function run() {
  const world = await new ActorWorld(plugin).start();
  const [topic, tracestate] = ['plugin.a.inbox', 'vendor=1'];
  const headers = { traceparent: parentOf('a'), tracestate, 'reply-to': `${topic}.reply` };
  world.append({ topic, key: 'first', value: 'place', headers });
  world.append({ topic, key: 'second', value: 'other', headers: { traceparent: parentOf('b') } });
  for (let step = 0; step < 12; step++) await world.settle(await setImmediate(100));
  await (await world.start()).settle(5_000);
  const traces = world.broker.published
    .filter((message) => !message.topic.endsWith('repartition'))
    .map((message) => [message.text(), `${message.header('traceparent')?.[3]} ${message.header('tracestate')}`]);
  return { world, traces: Object.fromEntries(traces) };
}

const EXPECTED = {
  'first place': 'a vendor=1',
  own: 'c undefined',
  null: 'a vendor=1',
  'second reserve': 'a vendor=1',
  'alarm reserve': 'a vendor=1',
  'second other': 'b undefined',
  'alarm other': 'b undefined',
};

test.serial('without an SDK, outputs, replies and alarms carry the context of their message', async (t) => {
  const { world, traces } = await run();
  t.deepEqual(traces, EXPECTED);
  t.false(world.storedTexts.join().includes('traceparent'));
});

test.serial('with an SDK, each call of a handler has a span, which is the parent of what follows', async (t) => {
  const exporter = new InMemorySpanExporter();
  trace.setGlobalTracerProvider(new BasicTracerProvider({ spanProcessors: [new SimpleSpanProcessor(exporter)] }));
  context.setGlobalContextManager(new AsyncLocalStorageContextManager().enable());
  propagation.setGlobalPropagator(new W3CTraceContextPropagator());
  t.deepEqual((await run()).traces, EXPECTED);

  const spans = exporter.getFinishedSpans().filter((span) => span.spanContext().traceId.startsWith('a'));
  const byId = new Map(spans.map((span) => [span.spanContext().spanId, span]));
  const nameOf = (span?: (typeof spans)[number]) => span?.attributes['messaging.callboard.actor'] ?? span?.name;
  t.deepEqual(
    spans.map((span) => `${nameOf(byId.get(String(span.parentSpanContext?.spanId)))} > ${nameOf(span)}`),
    [
      'first > query',
      'undefined > first',
      ...Array(2).fill(['second > query', 'first > second']).flat(),
      'second > second',
    ],
  );
  t.like(spans[3], {
    name: 'process a',
    kind: SpanKind.CONSUMER,
    status: { code: SpanStatusCode.ERROR, message: 'down' },
  });
});
