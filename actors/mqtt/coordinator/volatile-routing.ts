/** Passes messages that are in no log to the connected subscribers: relayed QoS 0 messages, and `$SYS`. */

import { utf8Bytes } from '../../../src/base/text.ts';
import type { Match } from '../../../src/core/routing/matcher.ts';
import { jsonOf, type MqttEvent, systemNameOf } from '../../../src/model/mqtt/events.ts';
import { STRING_BYTES_MAX } from '../../../src/protocols/mqtt/packets.ts';
import { HEADER, isRetained } from '../../../src/protocols/mqtt/records.ts';
import { payloadsOf, type RelayedRun } from '../../../src/protocols/mqtt/relayed.ts';
import { headerText } from '../../../src/records/properties.ts';
import type { RelayCommand } from '../contract.ts';
import type { Environment } from './environment.ts';
import type { Groups } from './groups.ts';
import { NO_HEADERS, type Outgoing, type PacketSender, volatileOf } from './packet-sender.ts';
import type { Recipient, SessionStore } from './session.ts';
import type { Sources } from './sources.ts';

/** Told about each relayed message with the retain flag. */
type NoteRetained = (message: Outgoing, levels: readonly string[]) => void;

/** How long a batch may wait for earlier records of the log, which a failover can hold up. */
const BARRIER_MS_MAX = 500;

export class VolatileRouting {
  readonly #environment: Environment;
  readonly #sources: Sources;
  readonly #store: SessionStore;
  readonly #groups: Groups;
  readonly #unflushed = new Set<PacketSender>();
  /** The first waits for a barrier, and the others keep their order behind it. */
  readonly #held: { readonly route: () => void; isReady: boolean }[] = [];

  constructor(environment: Environment, sources: Sources, store: SessionStore, groups: Groups) {
    this.#environment = environment;
    this.#sources = sources;
    this.#store = store;
    this.#groups = groups;
  }

  relayed(
    { runs, packets, followsLog }: RelayCommand & { readonly op: 'relay' },
    note: NoteRetained,
    done: () => void,
  ): void {
    const route = (): void => {
      const { now } = this.#environment;
      let at = 0;
      for (const run of runs) {
        this.#routeRun(run, packets, at, note, now);
        at += run[2];
      }
      this.flush();
      done();
    };
    if (followsLog || this.#held.length > 0) this.#hold(route, followsLog);
    else route();
  }

  events(events: readonly MqttEvent[]): void {
    if (!this.#store.matcher.table.hasFilterUnder('$SYS')) return;
    for (const event of events) this.system(systemNameOf(event), () => jsonOf(event));
    this.flush();
  }

  /** Call {@link VolatileRouting.flush} after a run of messages. */
  system(name: string, text: () => string): void {
    const matches = this.#store.matcher.match(name.split('/'));
    if (matches.length === 0 || utf8Bytes(name) > STRING_BYTES_MAX) return;
    const { now } = this.#environment;
    const message = volatileOf(name, undefined, Buffer.from(text()), NO_HEADERS, now);
    for (const match of matches) this.#deliver(match, [message], now);
  }

  flush(): void {
    for (const packetSender of this.#unflushed) packetSender.flush();
    this.#unflushed.clear();
    this.#groups.dealVolatile();
  }

  #hold(route: () => void, followsLog: boolean): void {
    const { host } = this.#environment;
    const held = { route, isReady: !followsLog };
    this.#held.push(held);
    if (held.isReady) return;
    const release = (): void => {
      timer.cancel();
      held.isReady = true;
      while (this.#held[0]?.isReady) this.#held.shift()?.route();
    };
    const timer = host.after(BARRIER_MS_MAX, release);
    host.barrier(release);
  }

  #routeRun(run: RelayedRun, all: Uint8Array, at: number, note: NoteRetained, now: number): void {
    const [key, headers, bytes, lengths] = run;
    const name = this.#sources.nameOf(0, key);
    if (name === null) return;
    const publisher =
      headers === null ? undefined : this.#store.sessions.get(headerText(headers, HEADER.clientId) ?? '');
    const matches = this.#store.matcher.match(name.levels, publisher);
    const retain = headers !== null && isRetained(headers);
    if (matches.length === 0 && !retain) return;
    const packets = all.subarray(at, at + bytes);
    const source = this.#sources.defaultTopic;
    let decoded: Outgoing[] | undefined;
    const messages = (): Outgoing[] => {
      decoded ??= payloadsOf(run, packets).map((payload) =>
        volatileOf(name.text, source, payload, headers ?? NO_HEADERS, now),
      );
      return decoded;
    };
    if (retain) note(messages().at(-1) as Outgoing, name.levels);
    for (const match of matches) {
      const { link } = match.subscriber;
      const keepsRetain = retain && match.retainAsPublished;
      if (!keepsRetain && link?.feed.sendEncoded(name.text, source, packets, lengths))
        this.#unflushed.add(link.packetSender);
      else if (link !== null || !('client' in match.subscriber)) this.#deliver(match, messages(), now, keepsRetain);
    }
  }

  #deliver({ subscriber, ids }: Match<Recipient>, messages: readonly Outgoing[], now: number, retain = false): void {
    const { link } = subscriber;
    for (const plain of messages) {
      const message = retain || ids.length > 0 ? { ...plain, retain, ids } : plain;
      if (link !== null) link.feed.sendVolatile(message, now);
      else if (!('client' in subscriber)) this.#groups.offerVolatile(subscriber, message);
    }
    if (link !== null) this.#unflushed.add(link.packetSender);
  }
}
