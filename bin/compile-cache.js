/** Enables Node's compile cache, which halves startup time, in a directory that other users cannot write to. */
const { mkdirSync, realpathSync, statSync } = require('node:fs');
const { enableCompileCache } = require('node:module');
const { homedir } = require('node:os');
const { dirname, join } = require('node:path');

const WRITABLE_BY_OTHERS = 0o022;
const STICKY = 0o1000;

/** The cache holds executable code, so Node's default location, the shared temporary directory, is never used. */
function enablePrivateCompileCache() {
  if (enableCompileCache === undefined || process.env.NODE_COMPILE_CACHE) return;
  const directory = privateDirectory();
  if (directory === null) return;
  enableCompileCache(directory);
  // Worker threads read this variable before they load their first module.
  process.env.NODE_COMPILE_CACHE = directory;
}

/** Returns null if the directory is unsafe or cannot be created, as with a read-only home directory. */
function privateDirectory() {
  try {
    const path = join(process.env.XDG_CACHE_HOME || join(homedir(), '.cache'), 'callboard');
    mkdirSync(path, { recursive: true, mode: 0o700 });
    const directory = realpathSync(path);
    // Windows has no POSIX modes; a user's profile is protected by its ACL.
    return process.platform === 'win32' || isProtected(directory) ? directory : null;
  } catch {
    return null;
  }
}

/** Also checks all ancestors: write access to one allows replacing its children, unless it has the sticky bit. */
function isProtected(directory, isAncestor = false) {
  const { uid, mode } = statSync(directory);
  if (uid !== 0 && uid !== process.geteuid()) return false;
  if (mode & WRITABLE_BY_OTHERS && !(isAncestor && mode & STICKY)) return false;
  return dirname(directory) === directory || isProtected(dirname(directory), true);
}

module.exports = { enablePrivateCompileCache };
