/** Exit codes, and the mapping from thrown errors to an exit code, message and hint. */
import { CallboardError, NODE_IS_DOWN } from '../client/errors.ts';

export const EXIT = {
  ok: 0,
  /** Any failure without a more specific code. */
  failed: 1,
  /** Invalid arguments, settings or input. */
  usage: 2,
  /** No node responded before the timeout. */
  unreachable: 3,
  /** The node rejected the request. */
  refused: 4,
  /** `log verify` or `backup` found damage, or `mirror verify` a difference. */
  damaged: 5,
  /** `log verify` cannot tell whether it found damage or an unacknowledged write torn by a crash. */
  unclear: 6,
  /** `chaos` found no failure, but could not finish its checks. */
  noVerdict: 7,
  /** `apply --check` found that the cluster differs from the file. */
  differs: 8,
  /** The volume of the data folder has failed, and must be mounted again. It is EX_IOERR of sysexits.h. */
  volumeFailed: 74,
  /** Ctrl-C or SIGTERM before the work was done. */
  interrupted: 130,
} as const;
export type ExitCode = (typeof EXIT)[keyof typeof EXIT];

export const EXIT_HELP = `Exit codes:
  0  done
  1  failed
  2  invalid arguments, settings or input
  3  no node answered in time
  4  the node refused; its reason is printed
  5  damage found (log verify, backup, mirror verify)
  6  either damage or a torn write (log verify)
  7  the run ended without a verdict (chaos)
  8  the cluster differs from the file (apply --check)
  74  the volume of the data folder has failed (start)
  130  interrupted`;

/** The error of a node or of the client that a command reports in its own words. */
export interface ErrorOrigin {
  readonly code: string | undefined;
  /** The URL under which that node serves the manual. */
  readonly portal?: string | undefined;
}

/** An expected failure of a command. */
export class CommandError extends Error {
  override readonly name = 'CommandError';
  readonly exitCode: ExitCode;
  /** A suggested fix, printed below the message. */
  readonly hint: string | undefined;
  readonly origin: ErrorOrigin | undefined;
  constructor(exitCode: ExitCode, message: string, hint?: string, origin?: ErrorOrigin) {
    super(message);
    this.exitCode = exitCode;
    this.hint = hint;
    this.origin = origin;
  }
}

export const usage = (message: string, hint?: string): CommandError => new CommandError(EXIT.usage, message, hint);

/** The exit code for an error that ends a node, or keeps it from starting. */
export const exitCodeOf = (error: unknown): ExitCode =>
  (error as { code?: unknown } | null)?.code === 'VOLUME_FAILED' ? EXIT.volumeFailed : EXIT.failed;

export interface Failure {
  readonly exitCode: ExitCode;
  readonly code: string;
  readonly message: string;
  readonly hint?: string;
}

/** Maps a thrown value to an exit code and message. `server` is the address list to name in connection errors. */
export function toFailure(thrown: unknown, server: string): Failure {
  if (thrown instanceof CommandError) {
    const ending = { exitCode: thrown.exitCode, code: 'COMMAND', message: thrown.message };
    return thrown.hint === undefined ? ending : { ...ending, hint: thrown.hint };
  }
  if (thrown instanceof CallboardError) return fromClientError(thrown, server);
  if (thrown instanceof Error && thrown.name === 'AbortError')
    return { exitCode: EXIT.interrupted, code: 'ABORTED', message: 'interrupted' };
  if (thrown instanceof Error && 'problems' in thrown)
    return { exitCode: EXIT.usage, code: 'SETTINGS', message: thrown.message };
  return {
    exitCode: exitCodeOf(thrown),
    code: 'FAILED',
    message: thrown instanceof Error ? thrown.message : String(thrown),
  };
}

function connectionHint(message: string): string {
  // OpenSSL's words for a response in plain text.
  if (/wrong version number|packet length too long/.test(message))
    return 'This port does not use TLS. Connect without tls://, --ca and CALLBOARD_CA, or give the node tls.cert.';
  return /certificate|need TLS/.test(message)
    ? 'For TLS, give --server tls://host:port with a host that the certificate names, and a private authority with --ca.'
    : 'Start one with "callboard start", or name another with --server or CALLBOARD_SERVER.';
}

function fromClientError(error: CallboardError, server: string): Failure {
  const { code, message, hint } = error;
  switch (code) {
    case 'DISCONNECTED':
      if (message.includes(NODE_IS_DOWN))
        return {
          exitCode: EXIT.unreachable,
          code,
          message: `lost the connection during the command: ${NODE_IS_DOWN}`,
          hint: 'The command may have taken effect. Check that, and repeat it if not; it then uses another node.',
        };
      return {
        exitCode: EXIT.unreachable,
        code,
        // The client's message names only the last address it tried, so replace that with the full list.
        message: `no node answers at ${server}: ${message.replace(`${server}: `, '')}`,
        hint: connectionHint(message),
      };
    case 'AUTHENTICATION_REQUIRED':
      return {
        exitCode: EXIT.refused,
        code,
        message,
        hint: 'Set CALLBOARD_USER and CALLBOARD_PASSWORD; see "callboard --help".',
      };
    case 'TIMED_OUT':
      return { exitCode: EXIT.unreachable, code, message, hint };
    case 'ABORTED':
      return { exitCode: EXIT.interrupted, code, message: 'interrupted' };
    case 'INVALID_OPTION':
      return { exitCode: EXIT.usage, code, message, hint };
    case 'CLOSED':
    case 'UNSUPPORTED_HERE':
      return { exitCode: EXIT.failed, code, message, hint };
    default:
      return { exitCode: EXIT.refused, code, message, hint };
  }
}
