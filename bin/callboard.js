#!/usr/bin/env node
/**
 * Launches `callboard`: the TypeScript sources in a clone, or dist/ in an installed package. This file is CommonJS
 * because loading an ES module starts libuv's thread pool on Node 20 and 22, after which it cannot be resized.
 */
const { spawn } = require('node:child_process');
const { existsSync } = require('node:fs');
const { availableParallelism, constants } = require('node:os');
const { extname, join, sep } = require('node:path');
const { pathToFileURL } = require('node:url');
const { enablePrivateCompileCache } = require('./compile-cache.js');

const root = join(__dirname, '..');
const source = join(root, 'src', 'main.ts');
const built = join(root, 'dist', 'src', 'main.js');
// The binary itself, because spawn() cannot run the node_modules/.bin wrapper on Windows.
const platform = { win32: 'win', darwin: 'bin-darwin' }[process.platform] ?? process.platform;
const binary = process.platform === 'win32' ? 'node.exe' : 'node';
const ownNode = join(root, 'node_modules', `node-${platform}-${process.arch}`, 'bin', binary);

const [major = 0, minor = 0] = process.versions.node.split('.').map(Number);
const isStart = process.argv[2] === 'start';
// Node does not strip types from files under node_modules.
const isClone = existsSync(source) && !root.split(sep).includes('node_modules');
const runsTypeScript = Boolean(process.features.typescript);
// Prevents a relaunch loop. The variable is removed because it would be rejected as an unknown setting.
const isChosen = process.env.CALLBOARD_NODE_CHOSEN !== undefined;
delete process.env.CALLBOARD_NODE_CHOSEN;
// These versions can `require` an ES module.
const isSupported = major > 22 || (major === 22 && minor >= 13) || (major === 20 && minor >= 19);

const INSTALL_HINT = `Node ${process.versions.node} does not run TypeScript.
Run "npm ci" first: it installs a Node version that does.
If it has none for this platform, such as an Intel Mac, install Node 26 yourself.`;
const BUILD_HINT = `${built} is missing: the package was packed without its build.
In the clone, run "npm ci --ignore-scripts=false" and "npm pack --ignore-scripts=false", and install the new package.`;

// All shards share this pool. Enlarge it so that journal writes do not queue behind segment reads.
if (isStart) process.env.UV_THREADPOOL_SIZE ??= String(Math.min(64, Math.max(8, 4 * availableParallelism())));

enablePrivateCompileCache();

if (isClone && runsTypeScript) load(source);
else if (isClone && existsSync(ownNode) && !isChosen) runWith(ownNode);
else if (!existsSync(built)) fail(isClone ? INSTALL_HINT : BUILD_HINT);
else if (!isSupported) fail(`Node 20.19, or 22.13 or newer, is required; this is ${process.versions.node}.`);
else load(built);

async function load(file) {
  try {
    const main = pathToFileURL(file);
    const { installModuleResolver } = await import(new URL(`../runtime/module-resolver${extname(file)}`, main).href);
    installModuleResolver();
    await import(main.href);
  } catch (error) {
    // A syntax error or missing package, raised before the CLI's own error handling has loaded.
    console.error(error);
    process.exitCode = 1;
  }
}

/** Relaunches the command with another Node binary, forwarding signals and the exit code. */
function runWith(node) {
  const child = spawn(node, [__filename, ...process.argv.slice(2)], {
    stdio: 'inherit',
    env: { ...process.env, CALLBOARD_NODE_CHOSEN: '1' },
  });
  // A terminal already sends Ctrl-C to the child, and a second one would force it to exit.
  process.on('SIGINT', () => {
    if (!process.stdin.isTTY) child.kill('SIGINT');
  });
  for (const signal of ['SIGTERM', 'SIGHUP']) process.on(signal, () => child.kill(signal));
  child.on('error', (error) => fail(`${node} does not run: ${error.message}`));
  child.on('exit', (code, signal) => {
    process.exitCode = code ?? 128 + (constants.signals[signal] ?? 0);
  });
}

function fail(message) {
  console.error(`callboard: ${message}`);
  process.exitCode = 1;
}
