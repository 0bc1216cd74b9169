/** Reads and writes the recorded fixtures, including the compressed data folders. */
import * as fs from 'node:fs';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { brotliCompressSync, brotliDecompressSync } from 'node:zlib';
import { decode, encode } from '@msgpack/msgpack';
import { TestNode } from '../node.ts';

const pathOf = (name: string): string => join(import.meta.dirname, 'fixtures', name);
const RELEASE_ARCHIVE = 'data-folder';
const archivePath = (archive: string): string => pathOf(`${archive}.msgpack.br`);
const CENTURY_MS = 100 * 365 * 86_400_000;

/** Nothing in the recorded folder may expire, however old the recording is. */
export const NODE_FLAGS = [
  '--shards=1',
  '--topics-retention-ms=-1',
  `--groups-offset-retention-ms=${CENTURY_MS}`,
  `--transactions-id-retention-ms=${CENTURY_MS}`,
  '--groups-initial-rebalance-ms=0',
  '--log-format=json',
  '--json',
];

export const formatOf = (data: string): number => JSON.parse(fs.readFileSync(join(data, 'node.json'), 'utf8')).format;

export const readFixture = <T>(name: string): T => JSON.parse(fs.readFileSync(pathOf(`${name}.json`), 'utf8'));

export const writeFixture = (name: string, value: unknown): void =>
  fs.writeFileSync(pathOf(`${name}.json`), JSON.stringify(value));

/** `bytes` omits the trailing zeros of a preallocated file. */
type ArchivedFile = [path: string, size: number, bytes: Uint8Array];

/** Leaves out the reserves of disk space, which are random bytes. */
export function archiveFolder(folder: string, archive = RELEASE_ARCHIVE): void {
  const paths = fs
    .readdirSync(folder, { recursive: true, encoding: 'utf8' })
    .filter((path) => fs.lstatSync(join(folder, path)).isFile() && !path.includes('reserve'));
  writeArchive(archive, paths, (path) => fs.readFileSync(join(folder, path)));
}

export const readArchive = (archive: string): ArchivedFile[] =>
  decode(brotliDecompressSync(fs.readFileSync(archivePath(archive)))) as ArchivedFile[];

/** Parses the file `recorded.json` of an archive. */
export function readRecorded<T>(archive: string): T {
  const [, , json] = readArchive(archive).find(([path]) => path === 'recorded.json') ?? [];
  return JSON.parse(new TextDecoder().decode(json));
}

/** Sets the clock of this process, and of the processes that it starts from now on, so that a recording has a fixed age. */
export function setClock(unixMs: number): void {
  const { now } = Date;
  const shiftMs = unixMs - now();
  Date.now = () => now() + shiftMs;
  const source = `const { now } = Date; Date.now = () => now() + ${shiftMs};`;
  process.env.NODE_OPTIONS = `${process.env.NODE_OPTIONS ?? ''} --import=data:text/javascript,${encodeURIComponent(source)}`;
}

export function writeArchive(archive: string, paths: readonly string[], read: (path: string) => Uint8Array): void {
  const files = paths.map((path): ArchivedFile => {
    const bytes = read(path);
    return [path, bytes.length, bytes.subarray(0, bytes.findLastIndex((byte) => byte !== 0) + 1)];
  });
  fs.writeFileSync(archivePath(archive), brotliCompressSync(encode(files)));
}

/** Removes what identifies the recording host, so that a node's folder opens in the same way everywhere. */
export function forgetHost(data: string): void {
  for (const name of fs.readdirSync(data))
    if (name.startsWith('lease.') || name === 'remote.owner') fs.rmSync(join(data, name));
  // Random bytes would only swell the archive.
  fs.rmSync(join(data, 'reserves'), { recursive: true, force: true });
  const file = join(data, 'cluster.json');
  if (fs.existsSync(file))
    fs.writeFileSync(file, JSON.stringify({ ...JSON.parse(fs.readFileSync(file, 'utf8')), bootId: 'recorded' }));
}

/** Unpacks the recorded data folder into a new temporary folder, which the caller removes. */
export function restoreFolder(archive = RELEASE_ARCHIVE): string {
  const folder = fs.mkdtempSync(join(tmpdir(), 'callboard-'));
  for (const [path, size, bytes] of readArchive(archive)) {
    const file = join(folder, path);
    fs.mkdirSync(dirname(file), { recursive: true });
    fs.writeFileSync(file, bytes);
    fs.truncateSync(file, size);
  }
  return folder;
}

export const startOnRecordedFolder = (bin: string): Promise<TestNode> =>
  TestNode.start({ bin, data: restoreFolder(), flags: NODE_FLAGS });
