/** Issues the commands of one step, and checks what holds for every command: its refusal, its dry run and its numbers. */
import { setTimeout as sleep } from 'node:timers/promises';
import type { Application, Hold } from './application.ts';
import { APP, CONSUMERS, type Consumer, isConnector, isJavaScriptGroup, readersOf } from './consumers.ts';
import { checkDeleted, checkDropped, checkReplayed, impactIn, type Report } from './impact.ts';
import { ALL, inTopic, isUntouched, type Selection } from './ledger.ts';
import { configurationOf } from './observe.ts';
import {
  type BareRequests,
  type ClientCall,
  type KafkaCall,
  type Login,
  OFFSET_RETENTION_MS,
  type Response,
  type Site,
} from './site.ts';

const ENTRANCES = ['cli', 'api', 'client', 'bare', 'kafka', 'rabbitmq'] as const;
type Entrance = (typeof ENTRANCES)[number];
/** Any number of entrances divides this, so a form that is drawn below it chooses evenly. */
export const FORMS = 60;

/** The calls of Kafka and RabbitMQ have no field for an impact. */
const reportsImpact = (entrance: Entrance): boolean => entrance !== 'kafka' && entrance !== 'rabbitmq';

type HttpRequest = readonly [method: string, path: string, body?: object | undefined];

/** The forms of one command, by entrance. A step uses one of those that are given. */
export interface Forms {
  /** The arguments, separated by spaces. */
  readonly cli?: string | readonly string[];
  readonly input?: string;
  readonly api?: HttpRequest;
  /** The method of the client library, and its call. */
  readonly client?: readonly [typed: string, call: ClientCall];
  /** The call of the native protocol, and its requests. */
  readonly bare?: readonly [typed: string, requests: BareRequests];
  /** The command of Kafka's tools, and the request that it makes. */
  readonly kafka?: readonly [typed: string, call: KafkaCall];
  /** A request to RabbitMQ's management API. */
  readonly rabbitmq?: HttpRequest;
  /** It has a dry run, through every entrance that reports an impact. */
  readonly hasPreview?: boolean;
  /** It may go ahead without an undo. Kafka's and RabbitMQ's calls cannot say so. */
  readonly isFinal?: boolean;
  /** Default: the administrator, or in an app's seed first the app's user, if the command names something of the app. */
  readonly login?: Login | undefined;
  /** Default: the site that the application uses. */
  readonly site?: Site;
}

/** How the operator goes about a step. */
export interface Manner {
  /** Chooses among the forms of a command. */
  readonly form: number;
  /** `quiet` waits for the consumers and makes a dry run first, `preview` makes only that, and `busy` acts under load. */
  readonly mode: 'quiet' | 'preview' | 'busy';
  /** After a refusal that names a pause, the operator pauses and tries again. */
  readonly followsAdvice: boolean;
}

export const PLAIN: Manner = { form: 0, mode: 'busy', followsAdvice: false };

const ATTEMPTS_MAX = 8;
const RETRY_MS = 500;
const PAUSE_ADVICE = /callboard (?:connector pause|plugin disable) ([\w-]+)/g;

const DENIED = /_DENIED|AUTHORIZATION_FAILED|has no \w+ right/;
const UNDO_UNAVAILABLE = /UNDO_UNAVAILABLE/;

const quoted = (word: string): string => (/^[\w./:=,-]+$/.test(word) ? word : `'${word}'`);
const wordsOf = (cli: string | readonly string[]): readonly string[] =>
  typeof cli === 'string' ? cli.split(' ') : cli;

export const nameOf = ({ cli, api }: Forms): string =>
  cli === undefined ? (api?.slice(0, 2).join(' ') ?? '') : wordsOf(cli).slice(0, 3).join(' ');

function asDryRun([method, path, body]: HttpRequest): HttpRequest {
  if (method === 'DELETE') return [method, `${path}${path.includes('?') ? '&' : '?'}dryRun=true`];
  return [method, path, { ...body, dryRun: true }];
}

const curl = (base: string, [method, path, body]: HttpRequest): string =>
  `curl -X ${method} "${base}${path}"${body ? ` --json '${JSON.stringify(body)}'` : ''}`;

export class Operator {
  readonly app: Application;
  /** The result of the last command. */
  response: Response = { status: 'done', text: '' };
  /** Who has issued the last command, if it was not the administrator. */
  login: Login | undefined;
  /** The last command was refused for want of an undo, and then repeated as final. */
  wasFinal = false;
  readonly #manner: Manner;
  readonly #transcript: string[];
  readonly #isSettled: boolean;
  /** The outputs of the last command that had a dry run, if nothing was in flight then. */
  #reports: Report[] = [];

  /** @param isSettled the load is paused, and all working consumers have finished their messages. */
  constructor(app: Application, manner: Manner, transcript: string[], isSettled = false) {
    this.#isSettled = isSettled;
    this.app = app;
    this.#manner = manner;
    this.#transcript = transcript;
  }

  /** For the commands that prepare or undo the step's own. */
  get plainly(): Operator {
    return new Operator(this.app, PLAIN, this.#transcript);
  }

  /** For commands whose sites change meanwhile. It keeps the form, but neither previews nor compares. */
  get hastily(): Operator {
    return new Operator(this.app, { ...PLAIN, form: this.#manner.form }, this.#transcript);
  }

  /** Adds what is not a command to the transcript. */
  note(text: string): void {
    this.#transcript.push(`# ${text}`);
  }

  /** Returns whether the command may have taken effect. */
  async run(forms: Forms): Promise<boolean> {
    const { mode, followsAdvice } = this.#manner;
    const isPreviewed = mode !== 'busy' && forms.hasPreview === true;
    const chosen = this.#entranceOf(forms);
    const before = mode === 'busy' ? undefined : await configurationOf(this.app);
    const preview = isPreviewed ? await this.preview(forms) : undefined;
    if (preview) await this.#checkUnchanged(before, 'a dry run');
    if (preview && mode === 'preview') return false;
    this.response = await this.#issue(forms, chosen);
    this.wasFinal = forms.isFinal === true;
    if (preview) this.#keepReports(forms, preview, chosen);
    if (this.response.status !== 'refused') return true;
    await this.#checkUnchanged(before, 'a refused command');
    if (chosen === 'cli' || chosen === 'api') this.#checkWayForward(forms);
    if (UNDO_UNAVAILABLE.test(this.response.text)) return this.#runAsFinal(forms, preview);
    return followsAdvice && (await this.#followAdvice()) && this.run(forms);
  }

  /** Makes the command's dry run through the step's entrance. For an entrance without dry runs, it takes the first one. */
  async preview(forms: Forms): Promise<Response> {
    const chosen = this.#entranceOf(forms);
    const preview = await this.#issue(forms, reportsImpact(chosen) ? chosen : this.#entranceOf(forms, 0), true);
    if (/unknown option/.test(preview.text)) this.app.report('wrong impact', nameOf(forms), 'it has no dry run');
    return preview;
  }

  /** Pauses or resumes a connector, or disables or enables a plugin. */
  async setPaused(consumer: Consumer, isPaused: boolean): Promise<boolean> {
    const isDone = await this.setPausedAt(this.app.site, consumer, isPaused);
    if (isDone) this.setHold(consumer, 'paused', isPaused);
    return isDone;
  }

  setPausedAt(site: Site, consumer: Consumer, isPaused: boolean): Promise<boolean> {
    const [noun, verbs] = isConnector(consumer)
      ? ['connector', ['resume', 'pause']]
      : ['plugin', ['enable', 'disable']];
    const verb = verbs[Number(isPaused)];
    return this.run({
      cli: `${noun} ${verb} ${consumer.name} --timeout 2min`,
      api: ['POST', `/${noun}s/${consumer.name}/${verb}`, {}],
      site,
    });
  }

  setHold(consumer: Consumer, hold: Hold, isHeld: boolean): void {
    const condition = this.app.conditionOf(consumer);
    if (isHeld) {
      condition.holds.add(hold);
      condition.heldFrom = this.app.ledger.size;
    } else condition.holds.delete(hold);
    this.noteAbsence(consumer);
  }

  /**
   * Offsets expire if their group has no members, or if no definition names their topic. But a JavaScript group keeps
   * them while it has unread messages that are still stored.
   */
  noteAbsence(consumer: Consumer, isWeekOver = false): void {
    const condition = this.app.conditionOf(consumer);
    const { holds, sources, absentSince } = condition;
    const isGone = holds.has('removed') || (consumer.kind === 'group' && holds.has('stopped'));
    const unread = consumer.sources.filter((topic) => isGone || !sources.includes(topic));
    const isLong = absentSince !== null && performance.now() - absentSince > OFFSET_RETENTION_MS / 2;
    const isWaiting: Selection = (entry) =>
      isUntouched(entry) && entry.message.isStored && entry.message.id < condition.heldFrom;
    const keepsOffsets = isJavaScriptGroup(consumer) && this.app.ledger.entries(consumer, isWaiting).length > 0;
    if (!keepsOffsets && (isLong || (isWeekOver && unread.length > 0))) {
      condition.mayLackOffsets = true;
      for (const topic of isLong ? consumer.sources : unread) this.mayRepeat(consumer, inTopic(topic));
    }
    condition.absentSince = unread.length > 0 ? (absentSince ?? performance.now()) : null;
  }

  /** On a busy machine, a step that stops a group's client can outlast the retention of its offsets. */
  noteLongStops(since: number): void {
    for (const consumer of CONSUMERS) {
      const condition = this.app.conditionOf(consumer);
      const { stoppedAt = 0 } = condition;
      if (consumer.kind !== 'group' || stoppedAt < since || performance.now() - stoppedAt < OFFSET_RETENTION_MS)
        continue;
      this.note(`${consumer.name} has been stopped for so long that its offsets may have expired`);
      condition.absentSince = stoppedAt;
      this.noteAbsence(consumer);
    }
  }

  /** The last command has dropped the consumer's unfinished messages, and must have said how many. */
  drops(consumer: Consumer, select: Selection = ALL): void {
    for (const report of this.#reports) checkDropped(this.app, report, consumer, select);
    this.mayDrop(consumer, select);
  }

  /** The last command has deleted all records of a topic that the load writes to. */
  empties(topic: string): void {
    for (const report of this.#reports) checkDeleted(this.app, report, topic);
    for (const reader of readersOf(topic)) this.drops(reader, inTopic(topic));
  }

  mayDrop(consumer: Consumer, select: Selection = ALL): void {
    this.app.ledger.excuse(consumer, select);
  }

  mayRepeat(consumer: Consumer, select: Selection = ALL, times = 1): void {
    this.app.ledger.permitRepeat(consumer, select, times);
  }

  /** The last command has moved the consumer to the beginning of the topic. */
  replays(consumer: Consumer, topic: string): void {
    for (const report of this.#reports) checkReplayed(this.app, report, consumer, topic);
    this.mayRepeat(consumer, inTopic(topic));
    if (this.response.status === 'done') this.app.ledger.demandReplay(consumer, topic);
  }

  /** A command whose undo cannot be kept is refused, and so is its dry run, until the operator calls it final. */
  async #runAsFinal(forms: Forms, preview: Response | undefined): Promise<boolean> {
    const [command, { text }] = [nameOf(forms), this.response];
    if (forms.isFinal || this.app.site.layout.shortage !== 'disk')
      this.app.report(
        'failed',
        command,
        `it is ${forms.isFinal ? 'final' : 'not short of disk space'}, but is told: ${text}`,
      );
    if (this.#isSettled && preview?.status === 'done')
      this.app.report('wrong impact', command, `its dry run did not say what the command does: ${text}`);
    return !forms.isFinal && this.run({ ...forms, isFinal: true });
  }

  #entranceOf(forms: Forms, form = this.#manner.form): Entrance {
    const given = ENTRANCES.filter((name) => forms[name] !== undefined);
    return given[form % given.length] ?? 'cli';
  }

  #keepReports(forms: Forms, preview: Response, entrance: Entrance): void {
    const [command, { response }] = [nameOf(forms), this];
    // Some routes answer a real request without a body.
    const hasImpact = reportsImpact(entrance) && (entrance !== 'api' || impactIn(response) !== undefined);
    const outputs = this.#isSettled && response.status === 'done' ? [preview, ...(hasImpact ? [response] : [])] : [];
    this.#reports = outputs.filter(({ status }) => status === 'done').map(({ json }) => ({ command, json }));
    if (this.#isSettled && reportsImpact(entrance) && preview.status === 'refused' && response.status === 'done')
      this.app.report('wrong impact', command, `it succeeded, although its dry run was refused: ${preview.text}`);
  }

  /** What the app's user may not do, it leaves to the administrator. */
  async #issue(forms: Forms, entrance: Entrance, isDryRun = false): Promise<Response> {
    const { site } = this.app;
    const [typed] = this.#prepare(forms, entrance, isDryRun);
    if (site.layout.isApp && !('login' in forms) && typed.includes(`${APP}.`)) {
      const response = await this.#repeatUntilKnown({ ...forms, login: site.loginOf(APP) }, entrance, isDryRun);
      if (response.status === 'done' && !isDryRun) this.app.commandsOfApp++;
      if (response.status === 'done' || !DENIED.test(response.text)) return response;
    }
    return this.#repeatUntilKnown(forms, entrance, isDryRun);
  }

  /** Repeats a command whose result is unknown. If it is then refused, an earlier attempt may have taken effect. */
  async #repeatUntilKnown(forms: Forms, entrance: Entrance, isDryRun: boolean): Promise<Response> {
    const [typed, send] = this.#prepare(forms, entrance, isDryRun);
    const { name, layout } = forms.site ?? this.app.site;
    const prompt = layout.hasStandby ? `[${name}] ` : forms.login ? `[${forms.login.user}] ` : '';
    const line = this.#transcript.push(prompt + typed) - 1;
    this.login = forms.login;
    let response = await send();
    let attempts = 1;
    for (; response.status === 'unknown' && attempts < ATTEMPTS_MAX; attempts++)
      response = await sleep(RETRY_MS).then(send);
    if (response.status === 'unknown') this.app.report('failed', typed, response.text);
    if (response.status !== 'done') this.#transcript[line] += `   # ${response.status}: ${response.text.slice(0, 400)}`;
    return attempts > 1 && response.status === 'refused' ? { ...response, status: 'unknown' } : response;
  }

  #prepare(forms: Forms, entrance: Entrance, isDryRun: boolean): [typed: string, send: () => Promise<Response>] {
    const { cli = '', input, api, client, bare, kafka, rabbitmq, isFinal = false, login, site = this.app.site } = forms;
    const [mode, remark] = [{ isDryRun, isFinal }, `${isFinal ? ' (final)' : ''}${isDryRun ? ' (dry run)' : ''}`];
    if (entrance === 'client' && client)
      return [`client: ${client[0]}${remark}`, () => site.client(client[1], mode, login)];
    if (entrance === 'bare' && bare) return [`call: ${bare[0]}${remark}`, () => site.bare(bare[1], mode, login)];
    if (entrance === 'kafka' && kafka) return [kafka[0], () => site.kafka(kafka[1], login)];
    if (entrance === 'rabbitmq' && rabbitmq)
      return [curl('$RABBITMQ', rabbitmq), () => site.rabbitmq(rabbitmq[0], rabbitmq[1], rabbitmq[2])];
    if (entrance === 'api' && api) {
      const [method, path, body] = isDryRun ? asDryRun(api) : api;
      const typed = curl('$API', [method, path, body]) + (isFinal ? " -H 'callboard-final: true'" : '');
      return [typed, () => site.api(method, path, body, login, isFinal)];
    }
    const words = [...wordsOf(cli), ...(isFinal ? ['--final'] : []), ...(isDryRun ? ['--dry-run'] : [])];
    const typed = `callboard ${words.map(quoted).join(' ')}`.replaceAll(site.folder, '.');
    return [typed, () => site.cli([...words, '--json'], input, login)];
  }

  async #checkUnchanged(before: Map<string, string> | undefined, what: string): Promise<void> {
    if (before === undefined) return;
    const after = await configurationOf(this.app);
    for (const [name, facts] of before)
      if (after.get(name) !== facts)
        this.app.report('changed anyway', name, `${what} changed ${facts} to ${after.get(name)}`);
  }

  /** A refusal has a hint, or says what is missing. A hint to correct an option is no help if no option is named. */
  #checkWayForward({ cli = '' }: Forms): void {
    const { text } = this.response;
    const options = wordsOf(cli).filter((word) => word.startsWith('--'));
    const namesOption = options.some((option) =>
      new RegExp(`(${option}|"(message|field)":"${option.slice(2)})\\b`).test(text),
    );
    if (/Correct the named option/.test(text) && !namesOption) this.app.report('no way forward', nameOf({ cli }), text);
  }

  /** Returns whether a component was paused. */
  async #followAdvice(): Promise<boolean> {
    const { text } = this.response;
    const names = [...text.matchAll(PAUSE_ADVICE)].map(([, name]) => name);
    let isFollowed = false;
    for (const consumer of CONSUMERS.filter(({ name }) => names.includes(name))) {
      const { holds } = this.app.conditionOf(consumer);
      if (holds.has('paused') || holds.has('removed'))
        this.app.report('no way forward', consumer.name, `it is ${[...holds].join(' and ')}, but is told: ${text}`);
      else if (await this.plainly.setPaused(consumer, true)) isFollowed = true;
    }
    return isFollowed;
  }
}
