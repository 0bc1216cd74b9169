/**
 * Executes a connection's packets in order. Consecutive publishes form batches, several of which may be in flight.
 * Work for the session's coordinator takes another path, so it waits for everything before it, and the reverse.
 */
import { assert } from '../../src/model/assert.ts';
import type { Fault } from '../../src/model/faults.ts';
import { KIB } from '../../src/model/limits.ts';
import type { NewMessage, PublishOutcome } from '../../src/model/message.ts';
import type { ClaimCommand, ExactlyOnceOutcome, ExactlyOnceStep, LinkCommand } from './contract.ts';

/** The response that a packet is owed. Without a message, `outcome` is known in advance. */
export interface Entry extends ExactlyOnceStep {
  readonly response: 'none' | 'puback' | 'pubrec' | 'pubcomp' | 'pingresp';
  message: NewMessage | null;
  outcome: ExactlyOnceOutcome;
}

export interface PipelineOwner {
  publish(messages: NewMessage[], done: (outcomes: readonly PublishOutcome[]) => void): void;
  /** `done` gets the refusals in the order of the claims. A missing one means that the claim was granted. */
  claim(claims: ClaimCommand['claims'], done: (refusals: readonly (Fault | null)[]) => void): void;
  /** `done` gets undefined if the command failed, which also closes the connection. */
  command(command: LinkCommand, done: (result: unknown) => void): void;
  respond(entry: Entry): void;
}

interface Stage {
  readonly work: 'publish' | 'exactlyOnce' | LinkCommand;
  entries: Entry[];
  bytes: number;
  /** The retained messages that need room in the user's share before the stage can run. */
  claims: { readonly entry: Entry; readonly name: string }[] | null;
  state: 'waiting' | 'claiming' | 'claimed' | 'running' | 'done';
}

const STAGE_BYTES_MAX = 256 * KIB;
/** The connection stops reading at this backlog. */
const BYTES_MAX = 1024 * KIB;
/** Heap costs on top of the packet's size. */
const ENTRY_BYTES = 256;
const STAGE_BYTES = 8 * KIB;

export class Pipeline {
  readonly #owner: PipelineOwner;
  readonly #stages: Stage[] = [];
  /** Estimated memory of the unfinished packets. */
  bytes = 0;

  constructor(owner: PipelineOwner) {
    this.#owner = owner;
  }

  get idle(): boolean {
    return this.#stages.length === 0;
  }

  get full(): boolean {
    return this.bytes >= BYTES_MAX;
  }

  get needsSession(): boolean {
    return this.#stages.some(({ work }) => work !== 'publish');
  }

  /** @param claim the topic name, if the message is to be retained and counts against a share. */
  add(work: 'publish' | 'exactlyOnce', entry: Entry, packetBytes: number, claim?: string): void {
    const last = this.#stages[this.#stages.length - 1];
    const stage =
      last?.work === work && last.state === 'waiting' && last.bytes < STAGE_BYTES_MAX ? last : this.#open(work, 0);
    stage.entries.push(entry);
    if (claim !== undefined) {
      stage.claims ??= [];
      stage.claims.push({ entry, name: claim });
    }
    stage.bytes += ENTRY_BYTES + packetBytes;
    this.bytes += ENTRY_BYTES + packetBytes;
  }

  addCommand(command: LinkCommand, packetBytes: number): void {
    this.#open(command, packetBytes);
  }

  /** Responds to finished work and starts what may run now. */
  advance(): void {
    do {
      for (let head = this.#stages[0]; head?.state === 'done'; head = this.#stages[0]) {
        this.#stages.shift();
        this.bytes -= head.bytes;
        for (const entry of head.entries) this.#owner.respond(entry);
      }
      this.#startReady();
    } while (this.#stages[0]?.state === 'done');
  }

  #open(work: Stage['work'], bytes: number): Stage {
    const stage: Stage = { work, entries: [], claims: null, bytes: STAGE_BYTES + bytes, state: 'waiting' };
    this.#stages.push(stage);
    this.bytes += stage.bytes;
    return stage;
  }

  #startReady(): void {
    for (const stage of this.#stages) {
      if (stage.state === 'waiting' && stage.claims !== null) this.#claim(stage, stage.claims);
      if (stage.state === 'claiming') return;
      const isReady = stage.state === 'waiting' || stage.state === 'claimed';
      if (stage.work !== 'publish') {
        if (stage === this.#stages[0] && isReady) this.#command(stage, stage.work);
        return;
      }
      if (isReady) this.#publish(stage);
    }
  }

  #claim(stage: Stage, claims: NonNullable<Stage['claims']>): void {
    stage.state = 'claiming';
    this.#owner.claim(
      claims.map(({ entry, name }) => [name, entry.message?.deliverAt ?? 0]),
      (refusals) => {
        for (const [index, { entry }] of claims.entries()) {
          const refusal = refusals[index];
          if (!refusal) continue;
          entry.message = null;
          entry.outcome = refusal;
        }
        stage.state = 'claimed';
      },
    );
  }

  #publish(stage: Stage): void {
    const messages: NewMessage[] = [];
    for (const { message } of stage.entries) if (message !== null) messages.push(message);
    stage.state = messages.length === 0 ? 'done' : 'running';
    if (messages.length === 0) return;
    this.#owner.publish(messages, (outcomes) => {
      assert(outcomes.length === messages.length, 'a message without an outcome would be acknowledged');
      let next = 0;
      for (const entry of stage.entries) {
        const outcome = entry.message === null ? undefined : outcomes[next++];
        if (outcome !== undefined && 'fault' in outcome) entry.outcome = outcome.fault;
      }
      stage.state = 'done';
    });
  }

  #command(stage: Stage, work: 'exactlyOnce' | LinkCommand): void {
    stage.state = 'running';
    // A PUBLISH whose claim was refused has its outcome already.
    const open = stage.entries.filter(({ message, response }) => message !== null || response === 'pubcomp');
    const steps = open.map(({ packetId, message }) => ({ packetId, message }));
    this.#owner.command(work === 'exactlyOnce' ? { op: work, steps } : work, (result) => {
      if (result === undefined) stage.entries = [];
      else
        for (const [index, entry] of open.entries())
          entry.outcome = (result as ExactlyOnceOutcome[])[index] as ExactlyOnceOutcome;
      stage.state = 'done';
    });
  }
}
