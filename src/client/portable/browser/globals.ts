/** Stands in for Node's globals. The bundler imports them where they are used, so the page's own stay untouched. */

export const process = {
  argv: [],
  env: {},
  emitWarning: (warning: unknown): void => console.warn('callboard:', warning),
};

declare const MessageChannel: new () => {
  readonly port1: { onmessage: (() => void) | null };
  readonly port2: { postMessage(message: null): void };
};

const queued: (() => void)[] = [];
let channel: InstanceType<typeof MessageChannel> | undefined;

/** Unlike a timer, a message is not delayed in a background tab. */
export function setImmediate(run: () => void): void {
  channel ??= new MessageChannel();
  channel.port1.onmessage ??= () => queued.shift()?.();
  queued.push(run);
  channel.port2.postMessage(null);
}
