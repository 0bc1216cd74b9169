/** Tries a connector's rule on sample messages. It reaches no other system and writes nothing. */
import { isUtf8 } from 'node:buffer';
import type { ConnectorSample, SampleOutput, SampleResult } from '../model/components/connectors.ts';
import type { ActorContext } from '../plugins/index.ts';
import type { Engine } from './engine.ts';
import { receivedOf } from './inbound.ts';
import { type ConnectorRecord, type PartitionWriter, Refusal } from './kind.ts';

/** Keeps the response within a frame. */
const RESULTS_CHARS_MAX = 400_000;

function outputOf(value: Uint8Array | null): SampleOutput {
  if (value === null) return { value };
  const bytes = Buffer.from(value);
  return isUtf8(bytes) ? { value: bytes.toString() } : { value: bytes.toString('base64'), base64: true };
}

/** A sink that writes local topics is run for real, to show the topics and keys that it chooses. */
async function openPublisher(
  engine: Engine,
  context: ActorContext<never, unknown>,
): Promise<PartitionWriter | undefined> {
  const { sink } = engine.definition;
  if (sink?.kind.commits !== 'transactions' || sink.kind.writes === undefined) return undefined;
  const findTopic = async (name: string) => ({ name, partitions: 1, mqttPrefix: '', amqpExchange: '' });
  const started = await sink.kind.start(sink.options, { ...engine.contextOf(context), findTopic });
  return started.open({
    topic: '',
    partition: 0,
    topicId: '0',
    offset: 0,
    begin: 0,
    end: 0,
    confirmEnd: async () => 0,
    isCompacted: false,
    firstMessage: async () => undefined,
    state: undefined,
  });
}

async function outputsOf(
  { definition: { sink } }: Engine,
  records: readonly ConnectorRecord[],
  publisher: PartitionWriter | undefined,
): Promise<SampleOutput[]> {
  if (publisher === undefined)
    return records.map((record) => {
      const shown = sink?.kind.preview?.(sink.options, record);
      return shown === undefined ? outputOf(record.value) : { value: shown };
    });
  const outputs: SampleOutput[] = [];
  await publisher.write(records, {
    next: 1,
    messages: [],
    refused: [],
    skip: () => undefined,
    stopAt: () => undefined,
    checkpoint: async () => undefined,
    refuse: (_, reason) => {
      throw new Refusal(String(reason));
    },
    publish: ({ topic, key, value }) =>
      outputs.push({ ...outputOf(value as Buffer | null), topic, ...(key && { key: Buffer.from(key).toString() }) }),
  });
  return outputs;
}

/** Returns the results, or why there are none. */
export async function dryRun(
  engine: Engine,
  samples: readonly ConnectorSample[],
  context: ActorContext<never, unknown>,
): Promise<SampleResult[] | string> {
  const { reads, writes, secrets, sink, source } = engine.definition;
  const { settings } = engine.contextOf(context);
  const [pattern = ''] = [...reads, ...writes];
  const publisher = await openPublisher(engine, context);
  const results: SampleResult[] = [];
  let chars = 0;
  for (const [offset, { value, base64, ...sample }] of samples.entries()) {
    const bytes = value === null ? null : Buffer.from(value, base64 ? 'base64' : 'utf8');
    const message = receivedOf(
      { ...sample, value: bytes, partition: 0 },
      pattern.replace('*', ''),
      context.now(),
      offset,
    );
    const side = sink ?? source;
    const target = side?.kind.previewName?.(side.options, message, settings);
    const hint: { error?: string } = {};
    const log = { warn: (text: string) => void Object.assign(hint, { error: secrets.scrub(text) }) };
    const deletions = sink?.kind.deletes?.(sink.options) === false ? 'none' : 'passed';
    const { records, refused } = await engine.rule.apply(
      target === null ? [] : [message],
      { ...context, log },
      deletions,
    );
    try {
      for (const reason of refused.values()) throw new Refusal(reason);
      const outputs = (await outputsOf(engine, records, publisher)).map((output) =>
        Object.fromEntries(
          Object.entries({ ...output, ...(target && { topic: target }) }).map(([name, part]) => [
            name,
            typeof part === 'string' ? secrets.scrub(part) : part,
          ]),
        ),
      ) as unknown as SampleOutput[];
      results.push({ outcome: outputs.length > 0 ? 'passed' : 'filtered', outputs, ...hint });
    } catch (error) {
      if (!(error instanceof Refusal)) throw error;
      results.push({ outcome: 'refused', outputs: [], error: engine.describe(error) });
    }
    chars += JSON.stringify(results.at(-1)).length;
    if (chars > RESULTS_CHARS_MAX)
      return `the results have more than ${RESULTS_CHARS_MAX} characters; try fewer samples`;
  }
  return results;
}
