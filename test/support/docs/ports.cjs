/**
 * Preloaded into every Node process of a page. It moves the TCP ports that the page names to free ones, below the
 * program, so that default addresses and settings files work as they are written.
 */
const { existsSync } = require('node:fs');
const { Server, Socket } = require('node:net');
const { isMainThread } = require('node:worker_threads');

const { ports, folder, runner } = JSON.parse(process.env.MANUAL_PAGE);
const written = Object.fromEntries(Object.entries(ports).map(([from, to]) => [to, Number(from)]));

function moved(target) {
  if (typeof target !== 'object' || target === null) return ports[target] ?? target;
  // net.connect() passes its arguments as a marked array.
  if (Array.isArray(target)) return Object.assign(target, { 0: moved(target[0]) });
  return target.port in ports ? { ...target, port: ports[target.port] } : target;
}

const { listen, address } = Server.prototype;
const { connect } = Socket.prototype;
Server.prototype.listen = function (...args) {
  return listen.apply(this, args.length === 0 ? args : args.with(0, moved(args[0])));
};
Server.prototype.address = function () {
  const bound = address.call(this);
  return bound?.port in written ? { ...bound, port: written[bound.port] } : bound;
};
Socket.prototype.connect = function (target, ...rest) {
  return connect.call(this, moved(target), ...rest);
};

function isPageRunning() {
  try {
    return process.kill(runner, 0) && existsSync(folder);
  } catch {
    return false;
  }
}

// The runner cannot end a process that has left its process group, or any process once it has been killed itself.
if (isMainThread) setInterval(() => isPageRunning() || process.kill(process.pid, 'SIGKILL'), 500).unref();
