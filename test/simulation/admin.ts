/**
 * A simulated admin that creates, alters, lists and deletes topics, one request at a time. An acknowledged change must
 * persist; an unacknowledged one may or may not take effect.
 */
import type { Topic } from '../../src/model/topics/topic.ts';
import type { ReplyOf, Request } from '../../src/requests/request.ts';
import type { Outcome } from '../../src/testing/simulation/client.ts';
import { CALL_MS_MAX, failureOf, Workload } from './workload.ts';

type State = 'there' | 'gone' | 'unknown';

interface Remembered {
  state: State;
  topic: Topic | null;
  /** An unacknowledged change may still take effect until this time. */
  doubtUntil: number;
}

const DOUBT_MS = 150_000;

const NAMES = ['made-a', 'made-b', 'made-c'] as const;
const PAUSE_MS = [2_000, 15_000] as const;

export class Admin extends Workload {
  readonly #topics = new Map<string, Remembered>(
    NAMES.map((name) => [name, { state: 'gone', topic: null, doubtUntil: 0 }]),
  );
  #inFlight = false;

  get idle(): boolean {
    return !this.#inFlight;
  }

  begin(): void {
    this.later(...PAUSE_MS, () => {
      if (this.ending) return;
      this.#act();
    });
  }

  #act(): void {
    const name = NAMES[this.random.below(NAMES.length)] as string;
    const known = this.#topics.get(name) as Remembered;
    const choice = this.random.below(4);
    if (choice === 0) this.#list();
    else if (known.state !== 'there' && choice !== 1) this.#change(name, known, 'createTopic');
    else this.#change(name, known, choice === 1 ? 'deleteTopic' : 'alterTopic');
  }

  #change(name: string, known: Remembered, call: 'createTopic' | 'alterTopic' | 'deleteTopic'): void {
    const partitions = Math.max(1 + this.random.below(3), known.topic?.partitions.length ?? 0);
    const settings = { retentionMs: 1_000 * this.random.below(1_000_000) };
    const request = { call, name, ...(call === 'deleteTopic' ? {} : { partitions, settings }) } as Request;
    this.#request(request, (outcome) => {
      const rejection = failureOf(outcome, call);
      if (rejection === null)
        this.#changed(known, call, (outcome as { readonly reply: { readonly topic: Topic } }).reply.topic);
      else if (rejection === 'TOPIC_EXISTS') this.#found(name, known, 'gone', rejection);
      else if (rejection === 'UNKNOWN_TOPIC') this.#found(name, known, 'there', rejection);
      else if (rejection !== 'unsent') {
        known.state = 'unknown';
        known.doubtUntil = this.now() + DOUBT_MS;
      }
    });
  }

  #changed(known: Remembered, call: string, topic: Topic): void {
    this.checker.acked += 1;
    if (call === 'createTopic' && known.topic?.id === topic.id && known.state === 'gone' && this.#sure(known))
      this.checker.violate(`topic ${topic.name} has the id of an earlier one, ${topic.id}`);
    known.state = call === 'deleteTopic' ? 'gone' : 'there';
    known.topic = topic;
  }

  /** @param impossible the remembered state that would contradict the response. */
  #found(name: string, known: Remembered, impossible: State, why: string): void {
    if (known.state === impossible && this.#sure(known))
      this.checker.violate(`${why} of ${name}, which is ${known.state}`);
    known.state = impossible === 'gone' ? 'there' : 'gone';
    if (known.state === 'there') known.topic = null;
  }

  #list(): void {
    this.#request({ call: 'topics' }, (outcome) => {
      if (failureOf(outcome, 'topics') !== null) return;
      this.checker.acked += 1;
      const { topics } = (outcome as { readonly reply: ReplyOf<'topics'> }).reply;
      for (const [name, known] of this.#topics) this.#compare(name, known, topics);
    });
  }

  #sure({ doubtUntil }: Remembered): boolean {
    return this.now() > doubtUntil && !this.checker.hadMisdirectedWrite;
  }

  #compare(name: string, known: Remembered, topics: readonly Topic[]): void {
    const { state, topic } = known;
    const found = topics.find((one) => one.name === name);
    const wrong =
      (state === 'there' && found === undefined) ||
      (state === 'gone' && found !== undefined) ||
      (state === 'there' && topic !== null && found !== undefined && !agrees(topic, found));
    if (wrong && this.#sure(known))
      this.checker.violate(`topic ${name} is ${state} as ${shown(topic)} and listed as ${shown(found ?? null)}`);
  }

  #request(request: Request, done: (outcome: Outcome) => void): void {
    this.#inFlight = true;
    this.client.call(request, CALL_MS_MAX, (outcome) => {
      this.#inFlight = false;
      done(outcome);
      this.begin();
    });
  }
}

function agrees(remembered: Topic, found: Topic): boolean {
  const { id, partitions, settings } = remembered;
  const same = id === found.id && partitions.length === found.partitions.length;
  return same && settings.retentionMs === found.settings.retentionMs;
}

function shown(topic: Topic | null): string {
  return topic === null
    ? 'nothing'
    : `${topic.id} with ${topic.partitions.length} and ${topic.settings.retentionMs} ms`;
}
