/** Test doubles for the CLI: a console with fixed input, captured output and simulated signals, and a stub node. */
import { PassThrough, Readable } from 'node:stream';
import type { Console, Dependencies, RunningNode, SettingInForce } from '../../src/cli/index.ts';

export interface TestConsole extends Console {
  readonly out: () => string;
  readonly err: () => string;
  readonly exits: number[];
  /** True once the command has installed its interrupt handler. */
  readonly interruptible: () => boolean;
  interrupt(): void;
}

export function testConsole(input = '', environment: Record<string, string> = {}): TestConsole {
  const output = new PassThrough();
  const errors = new PassThrough();
  const interrupts = new Set<() => void>();
  const exits: number[] = [];
  return {
    input: Readable.from([Buffer.from(input)]),
    output,
    errors,
    environment,
    onInterrupt: (run) => {
      interrupts.add(run);
      return () => void interrupts.delete(run);
    },
    exit: (code) => void exits.push(code),
    exits,
    interruptible: () => interrupts.size > 0,
    interrupt: () => {
      for (const run of interrupts) run();
    },
    out: gather(output),
    err: gather(errors),
  };
}

function gather(stream: PassThrough): () => string {
  let text = '';
  stream.setEncoding('utf8');
  stream.on('data', (chunk) => {
    text += chunk;
  });
  return () => text;
}

const effective: readonly SettingInForce[] = [
  { key: 'native.port', value: 7625, text: '7625', from: 'default', where: 'default' },
  { key: 'memory', value: 268435456, text: '256MiB', from: 'file', where: 'callboard.yaml:2' },
];

export interface FakeNode extends RunningNode {
  readonly stops: () => number;
  /** Simulates an unexpected stop. */
  fail(error?: Error): void;
}

export function fakeNode(): FakeNode {
  let stops = 0;
  let end: (reason: Error | null) => void = () => undefined;
  const ended = new Promise<Error | null>((resolve) => {
    end = resolve;
  });
  return {
    native: { host: '127.0.0.1', port: 7700 },
    kafka: { host: '127.0.0.1', port: 9092 },
    admin: { host: '127.0.0.1', port: 7680 },
    shards: 2,
    folder: '/srv/callboard',
    storage: 'direct',
    engine: 'local',
    durability: 'fsync',
    flushIntervalMs: 1_000,
    stop: () => {
      stops += 1;
      end(null);
      return Promise.resolve();
    },
    ended,
    stops: () => stops,
    fail: (error) => end(error ?? null),
  };
}

export function testDependencies(node: RunningNode = fakeNode(), started: unknown[] = []): Dependencies {
  return {
    version: '1.2.3',
    settings: [
      {
        key: 'native.port',
        flag: '--native-port',
        environment: 'CALLBOARD_NATIVE_PORT',
        description: 'Port.',
        allowed: 'a number',
        defaultText: '7625',
        isSwitch: false,
        importance: 'high',
      },
      {
        key: 'insecure',
        flag: '--insecure',
        environment: 'CALLBOARD_INSECURE',
        description: 'Allow it.',
        allowed: 'true or false',
        defaultText: 'false',
        isSwitch: true,
        importance: 'low',
      },
    ],
    settingsInForce: (flags) => {
      started.push(flags);
      return Promise.resolve(effective);
    },
    runChaos: () => Promise.reject(new Error('not available in this test')),
    recoverQuorum: () => Promise.reject(new Error('not available in this test')),
    readFolderMetadata: () => Promise.resolve(null),
    holderOf: () => Promise.resolve(null),
    startNode: (flags) => {
      started.push(flags);
      return Promise.resolve(node);
    },
  };
}
