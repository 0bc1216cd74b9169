/** The runner of code blocks, on small pages that start no broker. */

import { parsePage } from '../../support/docs/page.ts';
import { runPage } from '../../support/docs/runner.ts';
import { needs } from '../../support/optional.ts';
import { until } from '../../support/until.ts';

const test = needs('posix');
const run = (text: string, timeoutMs = 60_000): Promise<void> =>
  runPage(parsePage('page.md', `<!-- node: none -->\n${text.replaceAll('~~~', '```')}`), { timeoutMs });

test('blocks share files, variables and the working directory, and their ports are moved', async (t) => {
  const page = `
    <!-- file: app/server.mjs -->
    ~~~js
    import { createServer } from 'node:http';
    const server = createServer(({ socket }, response) => response.end(socket.localPort + ' ' + (socket.localPort > 7680)));
    server.listen(7680, '127.0.0.1', () => console.log('on', server.address().port, process.env.SHARED));
    process.on('SIGINT', () => server.close(() => console.log('closed')));
    ~~~
    ~~~sh
    cd app; export SHARED=yes; own='a b'
    ~~~
    <!-- background: on 7680 yes -->
    ~~~sh
    test "$own" = 'a b'; test -z "$(printenv own)"
    node server.mjs
    ~~~
    ~~~ts
    const url: string = 'http://127.0.0.1:7680';
    console.log(await (await fetch(url)).text());
    ~~~
    <!-- output -->
    ~~~text
    7680 true
    ~~~
    <!-- stop -->
    <!-- output -->
    ~~~text
    closed
    ~~~`;
  await t.notThrowsAsync(run(page));
});

test('a failure names the page and line, and shows the output', async (t) => {
  for (const [page, message] of [
    ['~~~sh\necho before; false; echo after\n~~~', /^page.md:2: the block exited with status 1\n.*\nbefore\n$/],
    ['<!-- fails -->\n~~~sh\ntrue\n~~~', /^page.md:3: .* must fail/],
    ['~~~sh\necho a\n~~~\n<!-- output -->\n~~~text\na\nb\n~~~', /^page.md:6: the output lacks these lines:\nb\n/],
    ['<!-- background: ready -->\n~~~sh\necho other\n~~~', /^page.md:3: the block did not print "ready"\n.*\nother/],
    [
      '<!-- background -->\n~~~sh\nexit 3\n~~~\n~~~sh\nsleep 100\n~~~',
      /^page.md:3: the background block exited with status 3/,
    ],
  ] as const)
    await t.throwsAsync(run(page), { message });
  await t.throwsAsync(run('~~~sh\nsleep 100\n~~~', 50), { message: /^page.md:2: timed out: the block did not end/ });
});

test('a block that prints may outlast the timeout, but not for ever', async (t) => {
  const startedAt = performance.now();
  const endless = run('~~~sh\nwhile true; do echo working; sleep 0.05; done\n~~~', 2_000);
  await t.throwsAsync(endless, { message: /^page.md:2: timed out: the block did not end/ });
  t.true(performance.now() - startedAt > 6_000);
});

test('no process outlives its page, not even one that has left its process group', async (t) => {
  const detach = `const child = require('child_process').spawn('node', ['-e', 'setInterval(() => {}, 1000)'], { detached: true, stdio: 'ignore' }); child.unref(); console.log('pid', child.pid)`;
  const error = await t.throwsAsync(run(`~~~sh\nsleep 100 &\necho pid $!\nnode -e "${detach}"\nfalse\n~~~`));
  const pids = [...error.message.matchAll(/pid (\d+)/g)].map(([, pid]) => Number(pid));
  t.is(pids.length, 2);
  const isAlive = (pid: number): boolean => {
    try {
      return process.kill(pid, 0);
    } catch {
      return false;
    }
  };
  await until(() => !pids.some(isAlive));
});
