/** Makes the image's /app without a container engine, by running the COPY and RUN steps of the Dockerfile in a folder. */
import { execSync } from 'node:child_process';
import { chmodSync, cpSync, readFileSync } from 'node:fs';
import { basename, join, relative } from 'node:path';
import { DEPLOY } from '../../../../bin/tools/manifest.ts';

const REPOSITORY = join(DEPLOY, '..');
const linesOf = (text: string): string[][] => text.split('\n').map((line) => line.split(' '));

/** Returns the folder that stands for /app. The last stage's RUN changes system folders, so `Container` imitates it. */
export function buildImage(folder: string): string {
  const [build, app] = [join(folder, 'build'), join(folder, 'app')];
  const [, first = '', last = ''] = readFileSync(join(DEPLOY, 'Dockerfile'), 'utf8').split(/^FROM .*$/m);
  const ignored = readFileSync(join(DEPLOY, 'Dockerfile.dockerignore'), 'utf8').split('\n').filter(Boolean);
  const filter = (path: string): boolean => !ignored.includes(relative(REPOSITORY, path));
  const copy = (source: string, root: string, target: string, options = {}): void =>
    cpSync(source, join(root, target, target.endsWith('/') ? basename(source) : ''), {
      recursive: true,
      verbatimSymlinks: true,
      ...options,
    });
  for (const [instruction, ...words] of linesOf(first)) {
    if (instruction === 'RUN') execSync(words.join(' '), { cwd: build, stdio: ['ignore', 'ignore', 'inherit'] });
    if (instruction !== 'COPY') continue;
    for (const source of words.slice(0, -1)) copy(join(REPOSITORY, source), build, words.at(-1) as string, { filter });
  }
  for (const [instruction, , source = '', target = ''] of linesOf(last))
    if (instruction === 'COPY') copy(join(build, relative('/app', source)), app, target);
  chmodSync(app, 0o755);
  return app;
}
