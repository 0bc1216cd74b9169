/** Keeps code from running on the state of a newer version. */
import { CallboardError } from '../../client/errors.ts';
import type { Topic } from '../../model/topic.ts';
import { DurableState } from '../worker/state.ts';
import type { KeyedTools } from './tools.ts';

export const newerVersion = (stored: number, own: number): CallboardError =>
  new CallboardError(
    'INVALID_PLUGIN',
    `the actors have state of version ${stored}, which this code of version ${own} cannot read`,
  );

export class Versions {
  readonly #tools: KeyedTools;
  readonly #marks: DurableState;

  constructor(tools: KeyedTools) {
    this.#tools = tools;
    this.#marks = new DurableState(tools.broker, `plugin-start/${tools.plan.group}`);
  }

  /** @throws CallboardError INVALID_PLUGIN if the actors have state of a newer version. */
  async check(): Promise<void> {
    const { broker, topics, version } = this.#tools;
    const state = await broker.findTopic(topics.state);
    const [topic, newest = 0] = (await this.#marks.get<[number, number]>('version')) ?? [];
    if (topic === state?.id && newest > version) throw newerVersion(newest, version);
  }

  /** Call before a partition is opened. */
  async record(): Promise<void> {
    const { broker, topics, version } = this.#tools;
    const state: Topic = await broker.topic(topics.state, false);
    if (version > 1 && String(await this.#marks.get('version')) !== String([state.id, version]))
      await this.#marks.set('version', [state.id, version]);
  }
}
