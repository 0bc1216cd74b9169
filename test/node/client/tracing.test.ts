/** The client's spans, recorded by the OpenTelemetry SDK, and the passage of trace context through every protocol. */
import * as otel from '@opentelemetry/api';
import { AsyncLocalStorageContextManager } from '@opentelemetry/context-async-hooks';
import { W3CTraceContextPropagator } from '@opentelemetry/core';
import { BasicTracerProvider, InMemorySpanExporter, SimpleSpanProcessor } from '@opentelemetry/sdk-trace-base';
import test from 'ava';
import { connect, tracing } from '../../../src/client/index.ts';
import { embedded, first } from '../../support/client/embedded.ts';
import { PEER_PORTS, PEERS } from '../../support/client/tracing-peers.ts';
import { until } from '../../support/until.ts';

const exporter = new InMemorySpanExporter();
otel.trace.setGlobalTracerProvider(new BasicTracerProvider({ spanProcessors: [new SimpleSpanProcessor(exporter)] }));
otel.context.setGlobalContextManager(new AsyncLocalStorageContextManager().enable());
otel.propagation.setGlobalPropagator(new W3CTraceContextPropagator());

const { node, server, stop } = await embedded({ 'topics.partitions': 1, ...PEER_PORTS });
const client = await connect({ server, interceptors: [tracing(otel)] });
test.after.always(() => client.close().finally(stop));

const TRACE_ID = '4bf92f3577b34da6a3ce929d0e0e4736';
const SPAN_ID = '00f067aa0ba902b7';
const CONTEXT = { traceparent: `00-${TRACE_ID}-${SPAN_ID}-01`, tracestate: 'shop=7' };

const span = (name: string) => exporter.getFinishedSpans().find((one) => one.name === name);
const parentOf = (name: string) =>
  exporter.getFinishedSpans().find((one) => one.spanContext().spanId === span(name)?.parentSpanContext?.spanId)?.name;

test('one trace follows a message through a delay, a failing worker and its dead letter', async (t) => {
  await client.admin().createTopic('jobs');
  await client.schedule({ topic: 'jobs', headers: CONTEXT }, { delayMs: 10 });
  const worker = client.queue({ queue: 'work', topics: 'jobs', from: 'begin' });
  await worker.run(async (message) => {
    await message.reject();
    await worker.close();
    await client.producer().send({ topic: 'results', partition: 9 });
  });
  await first(client.consumer({ group: 'dead', topics: 'work.dlq', from: 'begin' }));
  t.deepEqual(['receive jobs', 'process jobs', 'receive work.dlq', 'send results'].map(parentOf), [
    'send jobs',
    'send jobs',
    'send jobs',
    'process jobs',
  ]);
  const status = { code: otel.SpanStatusCode.ERROR };
  t.like(span('send results'), {
    kind: otel.SpanKind.PRODUCER,
    status,
    parentSpanContext: { traceId: TRACE_ID },
    attributes: { 'error.type': 'UNKNOWN_PARTITION' },
  });
  t.like(span('process jobs'), {
    kind: otel.SpanKind.CONSUMER,
    status,
    attributes: { 'messaging.destination.name': 'jobs', 'messaging.callboard.offset': 0 },
  });
});

for (const [protocol, openPeer] of Object.entries(PEERS))
  test(`trace context passes from ${protocol} to the client and back`, async (t) => {
    const topic = `traced-${protocol}`;
    const port = protocol === 'http' ? node.admin.port : node.listeners?.find(({ name }) => name === protocol)?.port;
    const peer = await openPeer({ port: port as number, topic, admin: client.admin() });
    t.teardown(peer.close);
    await peer.send(CONTEXT);
    const consumer = client.consumer({ group: topic, topics: topic, from: 'begin' });
    await consumer.run(async ({ key }) => {
      await client.producer().send({ topic, key, value: 'reply' });
      await consumer.close();
    });
    t.like(span(`process ${topic}`)?.parentSpanContext, { traceId: TRACE_ID, spanId: SPAN_ID });
    await until('both messages', async () => (await peer.received()).length === 2, { retryErrors: true });
    const traceparent = `00-${TRACE_ID}-${span(`send ${topic}`)?.spanContext().spanId}-01`;
    const contexts = (await peer.received()).map((headers) => ({
      traceparent: String(headers?.traceparent),
      tracestate: String(headers?.tracestate),
    }));
    t.deepEqual(contexts, [CONTEXT, { ...CONTEXT, traceparent }]);
  });
