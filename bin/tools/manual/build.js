/**
 * Builds the manual's site into dist/site/ beside this file, unless that is up to date. It is JavaScript because an
 * install from a git URL runs it on Node 20.
 */
import { createHash } from 'node:crypto';
import * as fs from 'node:fs';
import { join } from 'node:path';

export const ROOT = join(import.meta.dirname, '..', '..', '..');
const DIST = join(import.meta.dirname, 'dist');
export const SITE = join(DIST, 'site');
/** Holds the hash of the inputs from which a site was built. */
const STAMP = 'build.txt';
/** A work folder of this age was left by a build that was killed. */
const ABANDONED_MS = 600_000;

/** What the site may show. An operator's secrets in deploy/ are never read. */
const CONTENT = ['docs', 'deploy', 'CHANGELOG.md', 'README.md', 'LICENSE'];
const TOOLS = ['bin/tools/manual', 'src/portal/styles/base.css', 'src/portal/logo.svg', 'package-lock.json'];
const LEFT_OUT = /\/\.|^deploy\/certs$|^bin\/tools\/manual\/dist$/;

/** Lists the files at or below `path`, relative to the root. */
function filesAt(path) {
  const stats = LEFT_OUT.test(path) ? undefined : fs.lstatSync(join(ROOT, path), { throwIfNoEntry: false });
  if (!stats?.isDirectory()) return stats?.isFile() ? [path] : [];
  return fs
    .readdirSync(join(ROOT, path))
    .sort()
    .flatMap((name) => filesAt(`${path}/${name}`));
}

/** Resolves with the site's folder. Several processes may build at once: each renames a complete site into place. */
export async function buildManual() {
  const { version } = JSON.parse(fs.readFileSync(join(ROOT, 'package.json'), 'utf8'));
  const sources = new Map(CONTENT.flatMap(filesAt).map((path) => [path, fs.readFileSync(join(ROOT, path))]));
  const hash = createHash('sha256').update(version);
  for (const [path, bytes] of sources) hash.update(path).update(bytes);
  for (const path of TOOLS.flatMap(filesAt)) hash.update(fs.readFileSync(join(ROOT, path)));
  const stamp = hash.digest('hex');
  const isCurrent = () => fs.existsSync(join(SITE, STAMP)) && fs.readFileSync(join(SITE, STAMP), 'utf8') === stamp;
  if (isCurrent()) return SITE;

  // On a read-only file system, a recursive mkdir fails with the misleading ENOENT.
  if (!fs.existsSync(DIST)) fs.accessSync(import.meta.dirname, fs.constants.W_OK);
  fs.mkdirSync(DIST, { recursive: true });
  removeAbandonedWork();
  const work = fs.mkdtempSync(join(DIST, 'work-'));
  try {
    const { writeSite } = await import('./site.js');
    await writeSite({ root: ROOT, output: join(work, 'new'), sources, version });
    fs.writeFileSync(join(work, 'new', STAMP), stamp);
    if (fs.existsSync(SITE) && !isCurrent()) fs.renameSync(SITE, join(work, 'old'));
    fs.renameSync(join(work, 'new'), SITE);
  } catch (error) {
    // The rename fails if another process has finished first.
    if (!isCurrent()) throw error;
  } finally {
    fs.rmSync(work, { recursive: true, force: true });
  }
  return SITE;
}

function removeAbandonedWork() {
  for (const name of fs.readdirSync(DIST).filter((one) => one.startsWith('work-'))) {
    const stats = fs.statSync(join(DIST, name), { throwIfNoEntry: false });
    if (stats && Date.now() - stats.mtimeMs > ABANDONED_MS)
      fs.rmSync(join(DIST, name), { recursive: true, force: true });
  }
}
