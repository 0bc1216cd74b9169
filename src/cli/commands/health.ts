/** `callboard health`: asks a node's health endpoint, for container probes and rolling restarts. It needs no login. */
import { json } from 'node:stream/consumers';
import { setTimeout as sleep } from 'node:timers/promises';
import { type Command, Option } from 'commander';
import { connectableHost, formatHostPort } from '../../base/host-port.ts';
import { hideUrlSecrets } from '../../base/printable.ts';
import { CallboardError } from '../../client/errors.ts';
import { HttpClient } from '../../client/http/http-client.ts';
import { adminClient, baseUrl } from '../admin-api.ts';
import { withTimeout } from '../client.ts';
import { type CommandContext, command, printResult } from '../command.ts';
import { EXIT, type ExitCode } from '../exit.ts';
import { parseDuration } from '../parse.ts';

const RETRY_MS = 500;

interface Options {
  readonly live?: boolean;
  readonly inSync?: boolean;
  readonly admin?: string;
  readonly config?: string;
  readonly wait?: string;
  readonly timeout: string;
}
interface Target {
  /** Tried in order, until one answers. */
  readonly urls: readonly string[];
  readonly http?: HttpClient;
}
interface Outcome {
  readonly exitCode: ExitCode;
  readonly status: string;
  readonly reason?: string | undefined;
}

export function healthCommand(context: CommandContext): Command {
  const self = command('health', 'Check that the node on this machine is ready. Exits with 0 if it is.', [
    'callboard health',
    'callboard health --in-sync --wait 10min',
    'callboard health --admin https://broker.example.com:7680 --ca ca.crt',
  ])
    .addOption(new Option('--live', 'check only that the process answers').conflicts('inSync'))
    .option('--in-sync', "also check that the node's replicas have caught up")
    .option('--wait <duration>', 'repeat the check until it passes, for at most this long')
    .option('--admin <url>', "another node's admin port")
    .addOption(new Option('--config <file>', "the node's settings file, as for start").conflicts('admin'));
  return withTimeout(self, '4s').action(async (options: Options) => {
    const deadline = performance.now() + (options.wait === undefined ? 0 : parseDuration(options.wait));
    let outcome = await check(self, context, options);
    while (outcome.exitCode !== EXIT.ok && performance.now() < deadline) {
      await sleep(RETRY_MS, undefined, { signal: context.signal });
      outcome = await check(self, context, options);
    }
    const { exitCode, status, reason } = outcome;
    printResult(context, self, { status, reason }, () => (reason ? `${status}: ${reason}` : status));
    context.setExitCode(exitCode);
  });
}

async function targetOf(self: Command, context: CommandContext, { admin, config }: Options): Promise<Target> {
  const { server, profile } = self.optsWithGlobals();
  if ((admin ?? server ?? profile) !== undefined)
    return { urls: [await baseUrl(self, context)], http: adminClient(self, context) };
  // The node may have got --auth-enabled or --insecure as a flag. Without either, a public address would be refused here.
  const flags = { settings: { insecure: 'true' }, ...(config && { config }) };
  const settings = await context.dependencies.settingsInForce(flags);
  const setting = (name: string): string => String(settings.find(({ key }) => key === name)?.value);
  const host = setting('admin.host');
  const address = formatHostPort(connectableHost(host), Number(setting('admin.port')));
  // The flags of the running node are not known here, so both schemes are tried.
  const schemes = setting('tls.cert') === '' ? ['http', 'https'] : ['https', 'http'];
  return { urls: schemes.map((scheme) => `${scheme}://${address}`) };
}

async function check(self: Command, context: CommandContext, options: Options): Promise<Outcome> {
  const unreachable = (reason: string): Outcome => ({ exitCode: EXIT.unreachable, status: 'no answer', reason });
  const target = await targetOf(self, context, options).catch((error: unknown) => {
    if (error instanceof CallboardError && error.retryable) return error;
    throw error;
  });
  if (target instanceof Error) return unreachable(target.message);
  const path = `/health/${options.live ? 'live' : options.inSync ? 'in-sync' : 'ready'}`;
  const timeout = AbortSignal.timeout(parseDuration(options.timeout));
  const failures: string[] = [];
  for (const url of target.urls) {
    try {
      return await askHealth(url + path, AbortSignal.any([context.signal, timeout]), target.http);
    } catch (error) {
      context.signal.throwIfAborted();
      failures.push(`${hideUrlSecrets(url)} (${timeout.aborted ? 'timed out' : (error as Error).message.trim()})`);
    }
  }
  return unreachable(failures[0] as string);
}

/** For a node on this machine. Its certificate rarely names the loopback address, and the request carries no secret. */
const localClient = (): HttpClient => new HttpClient({ isDirect: true, tls: { rejectUnauthorized: false } });

export async function askHealth(url: string, signal: AbortSignal, http = localClient()): Promise<Outcome> {
  const response = await http.send(url, { signal, headers: { connection: 'close' } });
  const body = (await json(response).catch(() => null)) as Partial<Outcome> | null;
  if (typeof body?.status !== 'string') throw new Error(`unexpected response ${response.statusCode}`);
  return { exitCode: response.statusCode === 200 ? EXIT.ok : EXIT.failed, status: body.status, reason: body.reason };
}
