/** Builds dist/: ES modules for everything, and CommonJS entries for Jest and Node versions that cannot require them. */
const { execFileSync } = require('node:child_process');
const { cpSync, existsSync, readFileSync, rmSync, writeFileSync } = require('node:fs');
const { availableParallelism } = require('node:os');
const { dirname, isAbsolute, join, relative, sep } = require('node:path');

// npx links a clone into its cache, and so runs `prepare`: npm 10 before every command, and npm 11 before the first.
if (process.env.npm_lifecycle_event === 'prepare' && process.env.npm_command === 'exec') process.exit(0);

// npm runs `prepare` for git installs and `npm pack`, but also in a clone, which runs the sources and needs no build:
// on `npm ci`, and on installs that omit the compiler.
const isOptional =
  process.env.npm_lifecycle_event === 'prepare' && !['pack', 'publish'].includes(process.env.npm_command);
const hasCompiler = module.paths.some((folder) => existsSync(join(folder, 'typescript')));
const root = join(__dirname, '..');

// A clone does need the portal. Its sources are absent while a container image installs the dependencies.
const portalBuild = join(root, 'src', 'portal', 'build.js');
if (hasCompiler && existsSync(portalBuild))
  execFileSync(process.execPath, [portalBuild, ...(isOptional ? ['--optional'] : [])], { stdio: 'inherit' });
if (isOptional && (!hasCompiler || process.env.npm_command === 'ci')) process.exit(0);

const dist = join(root, 'dist');
const commonjs = join(dist, 'cjs');
const compiler = join(dirname(require.resolve('typescript/package.json')), 'bin', 'tsc');

// Each of the compiler's checkers repeats much of the work, so its default of four pays only with many cores.
const checkers = ['--checkers', String(Math.min(4, Math.ceil(availableParallelism() / 2)))];
const tsc = (project) =>
  execFileSync(process.execPath, [compiler, '-p', join(root, project), ...checkers], { stdio: 'inherit' });

rmSync(dist, { recursive: true, force: true });
tsc('tsconfig.build.json');
cpSync(join(root, 'src', 'portal', 'dist'), join(dist, 'src', 'portal', 'dist'), { recursive: true });
execFileSync(process.execPath, [join(__dirname, 'tools', 'manual', 'run.js'), join(dist, 'manual')], {
  stdio: 'inherit',
});
cpSync(join(root, 'src', 'admin', 'responses.json'), join(dist, 'src', 'admin', 'responses.json'));

/** These are bundled together, so that they share one copy of each class. */
const bundled = ['src/client/index', 'src/plugins/index', 'src/testing/index'];

// TypeScript takes a declaration's module format from the nearest package.json, so CommonJS needs its own copies.
const declarations = new Set([...bundled, 'src/node'].map((name) => join(`${name}.d.ts`)));
for (const name of declarations) {
  cpSync(join(dist, name), join(commonjs, name));
  const imports = readFileSync(join(dist, name), 'utf8').matchAll(/(?:from |import[ (])['"](\.[^'"]*)\.[jt]s['"]/g);
  for (const [, path] of imports) declarations.add(join(name, '..', `${path}.d.ts`));
}
writeFileSync(join(commonjs, 'package.json'), '{ "type": "commonjs" }\n');

const clone = join(root, 'src/testing/commonjs/clone.ts');
const replacements = {
  'node:v8': clone,
  [join(root, 'src/testing/simulation/simulate.ts')]: join(root, 'src/testing/commonjs/simulate.ts'),
};
/** This package has only ES modules, which Jest cannot require, so it is bundled. */
const DECODER = '@exodus/bytes';
const forCommonjs = {
  name: 'for-commonjs',
  resolveId(source, importer) {
    const isPackage = !source.startsWith('.') && !isAbsolute(source);
    const replacement = replacements[isPackage ? source : join(importer ?? '', '..', source)];
    if (replacement !== undefined && replacement !== importer) return replacement;
    return isPackage && !source.startsWith(DECODER) ? { id: source, external: true } : null;
  },
  // A module that finds other files by its own URL gets the URL of its ES module. Every chunk is three folders below dist/.
  transform(code, id) {
    const loading = `createRequire(import.meta.url)('${DECODER}`;
    if (code.includes(loading)) return code.replace(loading, `require('${DECODER}`);
    if (!/(?<!createRequire\()import\.meta\.url/.test(code)) return null;
    const path = relative(root, id).replaceAll(sep, '/').replace(/\.ts$/, '.js');
    const target = JSON.stringify(`../../../${path}`);
    return code.replaceAll('import.meta.url', `new URL(${target}, import.meta.url).href`);
  },
};

import('rolldown').then(({ build }) =>
  build({
    input: Object.fromEntries(bundled.map((name) => [name, join(root, `${name}.ts`)])),
    platform: 'node',
    plugins: [forCommonjs],
    transform: { target: 'node20', inject: { structuredClone: [clone, 'clone'] } },
    checks: { ineffectiveDynamicImport: false },
    output: {
      dir: commonjs,
      format: 'cjs',
      chunkFileNames: 'src/chunks/[name].js',
      comments: { jsdoc: false },
      // Jest cannot run import().
      dynamicImportInCjs: false,
    },
  }),
);

// The broker's workers are ES modules. Its exports are all async, so CommonJS can forward to them.
const broker = JSON.stringify('../../src/node.js');
const forward = (name) => `exports.${name} = async (...args) => (await import(${broker})).${name}(...args);\n`;
writeFileSync(join(commonjs, 'src', 'node.js'), ['startNode', 'runNode'].map(forward).join(''));
