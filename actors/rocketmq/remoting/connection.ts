/** The remoting side of a push connection: splits frames, logs clients in, and dispatches requests by code. */
import type { Address, Message } from '../../../runtime/actor.ts';
import { readUint32 } from '../../../src/base/bytes.ts';
import { RocketmqError } from '../../../src/protocols/rocketmq/errors.ts';
import {
  type Command,
  decodeFrame,
  type Envelope,
  FLAG,
  frameViews,
  measureFrame,
  type Outgoing,
  PREFIX_BYTES,
  signedContent,
} from '../../../src/protocols/rocketmq/frame.ts';
import { SEND_V2 } from '../../../src/protocols/rocketmq/plain-send.ts';
import { bufferOf } from '../../../src/protocols/rocketmq/reader.ts';
import type { PushHandler } from '../../connection/push-connection.ts';
import type { Task } from '../../messaging/task.ts';
import { Caller } from '../caller.ts';
import type { AskClient, MemberListName, RegistryNotice } from '../contract.ts';
import type { Session } from '../session.ts';
import { Rebalances } from './failover.ts';
import { HANDLERS } from './handlers.ts';
import { Peer } from './peer.ts';
import { PlainSends } from './plain-sends.ts';
import { askClient } from './questions.ts';

/** Clients without a configured name server ask this URL for one. As a frame length, "GET " would be over 1 GiB. */
const HTTP_GET = 0x47_45_54_20;
const DISCOVERY = 'GET /rocketmq/';

export class RemotingConnection implements PushHandler {
  readonly #session: Session;
  readonly #peer: Peer;
  readonly #plainSends: PlainSends;
  readonly #rebalances: Rebalances;
  #hasWarned = false;

  constructor(session: Session) {
    this.#session = session;
    this.#peer = new Peer(session);
    this.#rebalances = new Rebalances(this.#peer);
    this.#plainSends = new PlainSends(this.#peer, (request, error) => this.#respond(request, SEND_V2, error));
  }

  get client(): string {
    return this.#peer.clientId;
  }

  get user(): string | undefined {
    return this.#session.user;
  }

  get paused(): boolean {
    return this.#session.paused;
  }

  get busy(): boolean {
    return this.#session.busy;
  }

  measure(bytes: Uint8Array, at: number): number {
    if (bytes.length - at < PREFIX_BYTES) return 0;
    if (readUint32(bytes, at) === HTTP_GET) {
      if (bytes.length - at >= DISCOVERY.length)
        this.#answerHttp(bufferOf(bytes, at, at + DISCOVERY.length).toString('latin1'));
      return 0;
    }
    try {
      return measureFrame(bytes, this.#session.options.bodyBytesMax, at);
    } catch (error) {
      this.#closeMalformed(error);
      return 0;
    }
  }

  frame(bytes: Uint8Array, start: number, end: number): void {
    if (this.#session.quotas === null) this.#frame(bytes, start, end);
    else this.#session.timed(() => this.#frame(bytes, start, end));
  }

  #frame(bytes: Uint8Array, start: number, end: number): void {
    if (this.#plainSends.serve(bytes, start, end)) return;
    let command: Command;
    try {
      command = decodeFrame(bufferOf(bytes, start, end));
    } catch (error) {
      this.#closeMalformed(error);
      return;
    }
    const { code, remark, body } = command;
    if (command.flag & FLAG.response) this.#peer.answers.answered(command.opaque, { code, remark, body });
    else this.#session.start(end - start, this.#serve(command), (outcome) => this.#respond(command, code, outcome));
  }

  receive(given: Message, from: Address): boolean {
    const message = given as RegistryNotice | AskClient;
    const peer = this.#peer;
    if (message.type === 'rosterPush' && message.roster.startsWith('pull:')) {
      peer.resets.receive(message.roster.replace('pull:', ''), message.frame);
      peer.reader.endWatches();
    } else if (message.type === 'rosterPush') this.#forward(message.frame, message.roster);
    else if (message.type === 'askClient') peer.answers.serve(message, from, askClient(peer, message.question));
    else if (message.type === 'rosterChanged' && message.roster.startsWith('consumer:'))
      this.#rebalances.membersChanged(message.roster);
    return message.type === 'askClient' || this.#session.receive(message);
  }

  afterTurn(): void {
    this.#session.afterTurn();
  }

  interrupted(): void {
    this.#session.afterTurn();
  }

  closed(): void {
    this.#session.closed();
  }

  stopped(): void {
    this.#session.stopped();
  }

  inspect(): object {
    return { user: this.user, groups: this.#peer.memberships.memberLists };
  }

  /** A reply needs no right, but the requester's login may have been revoked since its request. */
  #forward(frame: Uint8Array, memberList: MemberListName): void {
    if (memberList.startsWith('requester:')) {
      const user = this.#peer.memberships.get(memberList)?.member.user;
      if (user === undefined || !this.#session.hasValidLogin(user)) return;
    }
    this.#peer.push(frame);
  }

  *#serve(command: Command): Task<Outgoing> {
    const { code, fields, body } = command;
    const handler = HANDLERS.get(code);
    if (handler === undefined) throw new RocketmqError('unsupported', `request type ${code} not supported`);
    const accessKey = fields.text('AccessKey', '');
    const principal =
      this.#session.principalOf(accessKey) ??
      (yield* this.#session.login(accessKey, () => ({
        content: signedContent(command),
        signature: fields.text('Signature', ''),
      })));
    this.#peer.refreshStoreAddress();
    const response = handler({ command, fields, body, peer: this.#peer, caller: new Caller(this.#session, principal) });
    return 'next' in response ? yield* response : response;
  }

  #respond({ opaque, binary, flag }: Envelope, code: number, outcome: Outgoing | RocketmqError): void {
    this.#rebalances.watchNodes();
    const failed = outcome instanceof RocketmqError;
    if ((flag & FLAG.oneWay) === 0)
      this.#session.sendViews(
        frameViews(
          { opaque, binary, flag: FLAG.response },
          failed ? { code: outcome.remotingCode, remark: outcome.message } : outcome,
        ),
      );
    else if (failed) this.#oneWayFailed(code, outcome);
  }

  /** Closing would not tell the sender, whose client reconnects silently, and would interrupt that client's consumers. */
  #oneWayFailed(code: number, { kind, message }: RocketmqError): void {
    const { context } = this.#session.connection;
    const warns = kind === 'busy' && !this.#hasWarned;
    this.#hasWarned ||= warns;
    context.count('rocketmq_one_way_refused', 1);
    context.log[warns ? 'warn' : 'debug'](
      { remote: this.#peer.remote, code, error: message },
      'a one-way RocketMQ request failed',
    );
  }

  /** A malformed frame has no request number to respond to. */
  #closeMalformed(error: unknown): void {
    if (!(error instanceof RocketmqError)) throw error;
    const { connection } = this.#session;
    connection.context.log.debug({ remote: this.#peer.remote, error: error.message }, 'malformed RocketMQ frame');
    connection.end(error.message);
  }

  #answerHttp(start: string): void {
    const { connection } = this.#session;
    const [status, body] = start === DISCOVERY ? ['200 OK', `${this.#peer.brokerAddress}\n`] : ['404 Not Found', ''];
    const head = `HTTP/1.1 ${status}\r\nContent-Type: text/plain\r\nContent-Length: ${body.length}\r\nConnection: close`;
    connection.send([Buffer.from(`${head}\r\n\r\n${body}`)]);
    connection.end('answered an HTTP request');
  }
}
