/** The tutorial and the client examples, with the installed package. */
import { mkdtempSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import anyTest, { type TestFn } from 'ava';
import { runClientExamples } from '../../support/client/examples.ts';
import { parsePage } from '../../support/docs/page.ts';
import { runPage } from '../../support/docs/runner.ts';
import { needs } from '../../support/optional.ts';
import { type Installed, npm } from '../../support/package/installed.ts';
import { root } from '../../support/source.ts';

const test = anyTest as TestFn<Installed>;

test.serial('the client examples apply each message once across a crash', (t) =>
  runClientExamples(t, t.context.folder, process.execPath),
);

async function runTutorial({ folder, nodes }: Installed, log: (line: string) => void): Promise<void> {
  const path = 'docs/start/tutorial.md';
  const page = parsePage(path, readFileSync(join(folder, 'node_modules/callboard', path), 'utf8'));
  for (const node of nodes) {
    await runPage(page, { log, installation: { folder, node: node.path } });
    log(`passed on ${node.version}`);
  }
}

needs<Installed>('posix').serial('the tutorial runs with the packed file', (t) =>
  t.notThrowsAsync(runTutorial(t.context, t.log)),
);

// Slow, because npm installs all development dependencies in order to build.
needs<Installed>('posix').serial('the tutorial runs with an install from a git URL', async (t) => {
  const folder = mkdtempSync(join(t.context.folder, 'git-'));
  writeFileSync(join(folder, 'package.json'), '{}');
  await npm(['install', '--prefer-offline', '--no-audit', '--no-fund', `git+file://${root}`], folder);
  await t.notThrowsAsync(runTutorial({ ...t.context, folder }, t.log));
});
