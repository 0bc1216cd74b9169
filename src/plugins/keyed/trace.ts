/** Carries the W3C trace context of a message through its handler: to what that sends, and to the alarms that it sets. */
import { errorText } from '../../client/queue/content.ts';
import type { ReceivedMessage } from '../../client/received-message.ts';
import { type ActorRecord, alarmsOf, type TraceHeaders } from '../../model/components/keyed-actors.ts';
import { textHeader } from '../../records/properties.ts';
import type { RecordHeader } from '../../records/record.ts';

const TRACE_HEADERS = ['traceparent', 'tracestate', 'baggage'];
/** An actor's record stores these headers with an alarm. W3C asks for this much of `tracestate`. */
const HEADER_CHARS_MAX = 512;
const [SPAN_KIND_CONSUMER, SPAN_STATUS_ERROR] = [4, 2];
/** All copies of `@opentelemetry/api` 1.x in a process share their state under these symbols. */
const REGISTRY = Symbol.for('opentelemetry.js.api.1');
const SPAN = Symbol.for('OpenTelemetry Context Key SPAN');

interface Context {
  setValue(key: symbol, value: unknown): Context;
}

interface Span {
  setStatus(status: { code: number; message: string }): void;
  end(): void;
}

interface Registry {
  readonly context?: { active(): Context; with<T>(context: Context, run: () => T): T };
  readonly propagation?: {
    extract(context: Context, carrier: ReceivedMessage, getter: typeof GETTER): Context;
    inject(context: Context, carrier: Carrier, setter: typeof SETTER): void;
  };
  readonly trace?: { getTracer(name: string): { startSpan(name: string, options: object, parent: Context): Span } };
}

type Carrier = [name: string, value: string][];

const GETTER = {
  get: (message: ReceivedMessage, name: string) => message.header(name),
  keys: ({ headers }: ReceivedMessage) => headers.map(({ key }) => key),
};
const SETTER = { set: (carrier: Carrier, name: string, value: string) => void carrier.push([name, value]) };

/** The trace of one call of a handler. */
export interface Trace {
  readonly headers: TraceHeaders;
  run<T>(handler: () => T): T;
  end(failure?: { readonly error: unknown }): void;
}

export const traceHeadersOf = (message: ReceivedMessage): TraceHeaders =>
  TRACE_HEADERS.flatMap((name) => {
    const value = message.header(name);
    return value ? [[name, value] as const] : [];
  });

/** Starts a span if the plugin has registered an OpenTelemetry SDK. Otherwise, the message's context is passed on as it is. */
export function startTrace(plugin: string, key: string, message: ReceivedMessage): Trace | undefined {
  const { context, propagation, trace }: Registry = (globalThis as { [REGISTRY]?: Registry })[REGISTRY] ?? {};
  if (!context || !propagation || !trace) {
    if (message.headers.length === 0 || !message.header('traceparent')) return undefined;
    return { headers: traceHeadersOf(message), run: (handler) => handler(), end: () => undefined };
  }
  const attributes = {
    'messaging.system': 'callboard',
    'messaging.operation.type': 'process',
    'messaging.destination.name': message.topic,
    'messaging.callboard.actor': key,
  };
  const parent = propagation.extract(context.active(), message, GETTER);
  const span = trace
    .getTracer('callboard')
    .startSpan(`process ${plugin}`, { kind: SPAN_KIND_CONSUMER, attributes }, parent);
  const active = parent.setValue(SPAN, span);
  const headers: Carrier = [];
  propagation.inject(active, headers, SETTER);
  return {
    headers,
    run: (handler) => context.with(active, handler),
    end(failure) {
      if (failure) span.setStatus({ code: SPAN_STATUS_ERROR, message: errorText(failure.error) });
      span.end();
    },
  };
}

/** Headers that already have a context keep it. */
export const withTrace = (headers: readonly RecordHeader[], trace: TraceHeaders): readonly RecordHeader[] =>
  headers.some(({ key }) => trace.some(([name]) => name === key && name !== 'baggage'))
    ? headers
    : [...trace.map(([name, value]) => textHeader(name, value)), ...headers];

export const traceOfAlarm = ({ extra }: ActorRecord, alarm: string): TraceHeaders =>
  extra?.traces?.find(([name]) => name === alarm)?.[1] ?? [];

/** Gives the trace to the alarms that a handler has set, and drops the traces of the alarms that are gone. */
export function withAlarmTraces(record: ActorRecord, before: ActorRecord, trace: TraceHeaders = []): ActorRecord {
  const stored = trace.filter(([, value]) => value.length <= HEADER_CHARS_MAX);
  const traces = alarmsOf(record).flatMap(([name, time]) => {
    const isKept = alarmsOf(before).some(([other, at]) => other === name && at === time);
    const headers = isKept ? traceOfAlarm(before, name) : stored;
    return headers.length === 0 ? [] : [[name, headers] as const];
  });
  return { ...record, extra: { ...record.extra, traces: traces.length === 0 ? undefined : traces } };
}
