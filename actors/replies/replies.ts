/**
 * Holds direct replies in memory until their callers have taken them. Kind `replies`, keyed like the group coordinators,
 * started on demand. A reply stays in its mailbox until a later poll presents the receipt of the response that had it.
 * If a caller is taking its replies, their senders wait for room. For any other caller, a reply that does not fit is dropped.
 * After a crash, the held replies are lost.
 * Lives on: shard `key % shards` of the node that leads the log. View: the mailboxes of that log.
 */
import type { Actor, Address, Context, Down, Drain } from '../../runtime/actor.ts';
import type { HeapBudget } from '../../src/model/budgets/heap-account.ts';
import type { PartitionId } from '../../src/model/ids.ts';
import { MIB } from '../../src/model/limits.ts';
import { contentBytes } from '../../src/model/message.ts';
import { type DirectReply, REPLIES_MAX } from '../../src/model/replies.ts';
import { copyOf } from '../../src/records/payload.ts';
import type { Continuation } from '../messaging/continuation.ts';
import { FirstDeadline } from '../messaging/first-deadline.ts';
import { askMailbox, type PollReplies, type RepliesInit, type RepliesRequest } from './contract.ts';

type Inbox = RepliesRequest | Continuation | Down | Drain;

interface Held {
  readonly reply: DirectReply;
  readonly bytes: number;
  readonly expiresAt: number;
  /** That of the latest response that had the reply. */
  receipt?: number;
}

interface Mailbox {
  readonly held: Held[];
  bytes: number;
  poll: { readonly from: Address; readonly request: number; readonly endsAt: number } | null;
  /** Until then the caller counts as present, because it has just taken replies or had none, and will poll again. */
  presentUntil: number;
}

const KEPT_MS = 60_000;
const PRESENT_MS = 5_000;
/** How often the deadlines and the leadership are checked while there are mailboxes. */
const SWEEP_MS = 250;
const DRAIN_MS_MAX = 1_000;
const RESPONSE_BYTES = MIB;
/** The estimated heap of a mailbox, and of a reply or a header without its content. */
const OVERHEAD = { mailbox: 1_024, part: 300 };
/** The fractions of the budget that one mailbox may fill, and that all may fill before an absent caller's reply is dropped. */
const FILL_MAX = { own: 1 / 8, absent: 1 / 2 };

export const makeReplies = (context: Context<Inbox>, key: string, init: RepliesInit): Actor<Inbox> =>
  new Replies(context, Number(key) as PartitionId, init);

class Replies implements Actor<Inbox> {
  readonly #context: Context<Inbox>;
  readonly #log: PartitionId;
  readonly #metadata: RepliesInit['metadata'];
  readonly #budget: HeapBudget;
  readonly #sweeps: FirstDeadline;
  readonly #mailboxes = new Map<string, Mailbox>();
  /** Starts at random, so that the receipt of another node or incarnation acknowledges nothing. */
  #lastReceipt: number;
  #chargedBytes = 0;
  #isDraining = false;

  constructor(context: Context<Inbox>, log: PartitionId, init: RepliesInit) {
    this.#context = context;
    this.#log = log;
    this.#metadata = init.metadata;
    this.#budget = init.replyBudget;
    this.#sweeps = new FirstDeadline(context, () => this.#sweep());
    this.#lastReceipt = context.random.below(2 ** 30) * 2 ** 20;
  }

  receive(message: Inbox, from: Address): void {
    if (message.type === 'down') return;
    if (message.type === 'resume') message.run();
    else if (message.type === 'drain') this.#drain();
    else if (!this.#metadata.leads(this.#log)) this.#refuse(from, message.request);
    else if (message.type === 'pollReplies') this.#poll(message, from);
    else if (message.replies.some((reply) => this.#mustWait(reply)))
      this.#refuse(from, message.request, this.#budget.refusal('OVERLOADED', 'further replies'));
    else {
      // One response takes all the replies that have arrived together.
      for (const mailbox of new Set(message.replies.map((reply) => this.#hold(reply))))
        if (mailbox?.held.length) this.#respond(mailbox);
      this.#context.reply(from, { type: 'repliesDelivered', request: message.request });
    }
    if (this.#isDraining && this.#chargedBytes === 0) this.#context.stop();
  }

  stopped(): void {
    this.#charge(-this.#chargedBytes);
  }

  /** A caller without a backlog gets at least one reply, however large. */
  #mustWait({ mailbox, topic }: DirectReply): boolean {
    const known = this.#mailboxes.get(`${mailbox} ${topic}`);
    const { limit, bytes: used } = this.#budget;
    return this.#isPresent(known) && (used > limit || (known?.bytes ?? 0) > FILL_MAX.own * limit);
  }

  #isPresent(mailbox: Mailbox | undefined): boolean {
    return mailbox !== undefined && (mailbox.poll !== null || this.#context.monotonic() < mailbox.presentUntil);
  }

  #hold(reply: DirectReply): Mailbox | undefined {
    const now = this.#context.monotonic();
    const key = `${reply.mailbox} ${reply.topic}`;
    const known = this.#mailboxes.get(key);
    const bytes = contentBytes({ ...reply, key: null }) + OVERHEAD.part * (1 + reply.headers.length);
    const { limit, bytes: used } = this.#budget;
    const fits = (known?.bytes ?? 0) + bytes <= FILL_MAX.own * limit && used + bytes <= FILL_MAX.absent * limit;
    if (!fits && !this.#isPresent(known)) {
      this.#context.count('mailbox_replies_dropped', 1);
      return undefined;
    }
    // The views may keep a much larger buffer alive.
    const headers = reply.headers.map(({ key, value }) => ({ key, value: value && copyOf(value) }));
    const copy = { ...reply, value: reply.value && copyOf(reply.value), headers };
    const mailbox = known ?? this.#open(key);
    mailbox.held.push({ reply: copy, bytes, expiresAt: now + KEPT_MS });
    mailbox.bytes += bytes;
    this.#charge(bytes);
    return mailbox;
  }

  #poll({ request, mailbox: id, topic, receipt, waitMs }: PollReplies, from: Address): void {
    const key = `${id} ${topic}`;
    if (!this.#mailboxes.has(key) && !this.#budget.fits(OVERHEAD.mailbox)) {
      this.#refuse(from, request, this.#budget.refusal('OVERLOADED', 'a mailbox'));
      return;
    }
    const mailbox = this.#mailboxes.get(key) ?? this.#open(key);
    // An earlier poll may still wait, for a connection that has broken.
    this.#respond(mailbox);
    const taken = this.#removeWhile(mailbox, (held) => held.receipt === receipt);
    // A caller that polls without taking anything must not keep the senders waiting.
    if (taken.length > 0 || mailbox.held.length === 0)
      mailbox.presentUntil = this.#context.monotonic() + waitMs + PRESENT_MS;
    mailbox.poll = { from, request, endsAt: this.#context.monotonic() + waitMs };
    if (mailbox.held.length > 0 || waitMs === 0) this.#respond(mailbox);
  }

  /** Ends the waiting poll, if there is one, with the oldest replies. */
  #respond(mailbox: Mailbox): void {
    if (mailbox.poll === null) return;
    const { from, request } = mailbox.poll;
    const receipt = ++this.#lastReceipt;
    const replies: DirectReply[] = [];
    let bytes = 0;
    for (const held of mailbox.held) {
      if (bytes >= RESPONSE_BYTES || replies.length === REPLIES_MAX) break;
      held.receipt = receipt;
      bytes += held.bytes;
      replies.push(held.reply);
    }
    mailbox.poll = null;
    mailbox.presentUntil = Math.min(mailbox.presentUntil, this.#context.monotonic() + PRESENT_MS);
    this.#context.reply(from, { type: 'repliesPolled', request, receipt, replies });
  }

  #sweep(): void {
    const now = this.#context.monotonic();
    for (const [key, mailbox] of this.#mailboxes) {
      if (!this.#metadata.leads(this.#log)) this.#handOver(mailbox);
      else if (mailbox.poll !== null && now >= mailbox.poll.endsAt) this.#respond(mailbox);
      const expired = this.#removeWhile(mailbox, ({ expiresAt }) => now >= expiresAt);
      this.#context.count('mailbox_replies_dropped', expired.filter(({ receipt }) => receipt === undefined).length);
      if (mailbox.held.length > 0 || mailbox.poll !== null || now < mailbox.presentUntil) continue;
      this.#mailboxes.delete(key);
      this.#charge(-OVERHEAD.mailbox);
    }
    if (this.#mailboxes.size > 0) this.#sweeps.within(SWEEP_MS);
  }

  /** Sends the poll and the replies to the new leader. A reply stays charged until that node has it. */
  #handOver(mailbox: Mailbox): void {
    if (mailbox.poll !== null) this.#refuse(mailbox.poll.from, mailbox.poll.request);
    Object.assign(mailbox, { bytes: 0, poll: null, presentUntil: 0 });
    const asker = { actor: this.#context, metadata: this.#metadata };
    for (const { reply, bytes } of mailbox.held.splice(0))
      askMailbox(asker, reply.mailbox, { type: 'deliverReplies', replies: [reply] }, KEPT_MS, (response) => {
        if (response.type === 'refused') this.#context.count('mailbox_replies_dropped', 1);
        this.#charge(-bytes);
      });
  }

  /** A node that stops has given up its leaderships by now, unless no other node can take them. */
  #drain(): void {
    this.#isDraining = true;
    this.#sweep();
    this.#context.after(this.#metadata.leads(this.#log) ? 0 : DRAIN_MS_MAX, () => this.#context.stop());
  }

  #refuse(from: Address, request: number, fault = this.#metadata.notLeader(this.#log)): void {
    this.#context.reply(from, { type: 'refused', request, fault });
  }

  #open(key: string): Mailbox {
    const mailbox: Mailbox = { held: [], bytes: 0, poll: null, presentUntil: 0 };
    this.#mailboxes.set(key, mailbox);
    this.#charge(OVERHEAD.mailbox);
    this.#sweeps.within(SWEEP_MS);
    return mailbox;
  }

  #removeWhile(mailbox: Mailbox, matches: (held: Held) => boolean): Held[] {
    const kept = mailbox.held.findIndex((held) => !matches(held));
    const removed = mailbox.held.splice(0, kept < 0 ? mailbox.held.length : kept);
    const bytes = removed.reduce((sum, held) => sum + held.bytes, 0);
    mailbox.bytes -= bytes;
    this.#charge(-bytes);
    return removed;
  }

  #charge(bytes: number): void {
    this.#chargedBytes += bytes;
    this.#budget.note(bytes);
  }
}
