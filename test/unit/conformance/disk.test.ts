/** Conformance suite for the real and simulated disks, and deliberately broken disks that it must reject. */
import test from 'ava';
import type { Disk } from '../../../runtime/ports.ts';
import { diskClauses } from '../../support/conformance/disk-clauses.ts';
import { firstBroken, type PortsWorld, registerSuite, simulatedWorld } from '../../support/conformance/worlds.ts';

/** The checks that each implementation skips, with the reason. */
const unsupported: Readonly<Record<string, ReadonlyMap<string, string>>> =
  process.platform === 'win32'
    ? {
        Node: new Map([
          [
            'an open file stays readable after it is renamed or removed',
            'Windows refuses to move or remove a file that is open',
          ],
          ['creates nested folders and lists entries by name and kind', 'Windows file names are case-insensitive'],
        ]),
      }
    : {};

registerSuite(diskClauses, unsupported);

function simulatedWith(defect: (disk: Disk) => Partial<Disk>): () => PortsWorld {
  return () => {
    const world = simulatedWorld();
    const { disk } = world;
    const changed = defect(disk);
    const broken = new Proxy(disk, {
      get(target, name: keyof Disk) {
        const member = changed[name] ?? target[name];
        return typeof member === 'function' ? member.bind(target) : member;
      },
    });
    return { ...world, disk: broken };
  };
}

const defects: Readonly<Record<string, (disk: Disk) => Partial<Disk>>> = {
  'a read that reports the full length at end of file': (disk) => ({
    read: (file, into, position, done) =>
      disk.read(file, into, position, (error) => (error === null ? done(null, into.length) : done(error))),
  }),
  'a write that ignores its position': (disk) => ({
    write: (file, views, _position, done) => disk.write(file, views, 0, done),
  }),
  'a write that only writes the first view': (disk) => ({
    write: (file, views, position, done) => disk.write(file, views.slice(0, 1), position, done),
  }),
  'a synchronous callback': () => ({ space: (done) => done(null, { freeBytes: 1, totalBytes: 1 }) }),
  'a duplicate callback': (disk) => ({
    syncFolder: (path, done) =>
      disk.syncFolder(path, (error) => {
        done(error);
        done(error);
      }),
  }),
  'an exclusive open that accepts an existing file': (disk) => ({
    open: (path, options, done) => disk.open(path, { ...options, mode: 'write' }, done),
  }),
  'an unsorted listing': (disk) => ({
    list: (path, done) =>
      disk.list(path, (error, entries) => (error === null ? done(null, entries?.toReversed() ?? []) : done(error))),
  }),
  'a remove that fails for a missing path': (disk) => ({
    remove: (path, done) =>
      disk.readAll(path, (error) => (error?.code === 'ENOENT' ? done(error) : disk.remove(path, done))),
  }),
  'a replacement that is a plain write': (disk) => ({
    replace: (path, bytes, done) =>
      disk.open(path, { mode: 'write' }, (error, file) =>
        file === undefined ? done(error) : disk.write(file, [bytes], 0, done),
      ),
  }),
  'a truncate that cannot extend': (disk) => ({
    truncate: (file, length, done) =>
      disk.size(file, (_error, size = 0) => disk.truncate(file, Math.min(size, length), done)),
  }),
  'a listing that accepts a path outside the folder': (disk) => ({
    list: (path, done) => disk.list(path.startsWith('..') ? '.' : path, done),
  }),
};

test('the suite accepts an unmodified disk behind the proxy', async (t) => {
  t.is(
    await firstBroken(
      diskClauses,
      simulatedWith(() => ({})),
    ),
    null,
  );
});
for (const [name, defect] of Object.entries(defects)) {
  test(`the suite detects ${name}`, async (t) => {
    t.not(await firstBroken(diskClauses, simulatedWith(defect)), null);
  });
}
