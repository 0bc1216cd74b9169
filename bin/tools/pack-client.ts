/**
 * Builds and packs `callboard-client`: the client alone, bundled for Node and for browsers, without dependencies. The
 * arguments go to `npm pack`, such as `--pack-destination DIR`.
 */
import { execFileSync } from 'node:child_process';
import { cpSync, mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { type BuildOptions, build, type Plugin } from 'rolldown';
import { dts } from 'rolldown-plugin-dts';

const root = join(import.meta.dirname, '..', '..');
const client = (path: string): string => join(root, 'src', 'client', path);
const read = (...path: string[]): string => readFileSync(join(...path), 'utf8');
const manifest = JSON.parse(read(root, 'package.json'));
const folder = mkdtempSync(join(tmpdir(), 'callboard-client-'));
const write = (name: string, text: string): void => writeFileSync(join(folder, name), text);

const CODECS = join(root, 'src', 'compression', 'compression.ts');
const BUILTINS = client('portable/browser/builtins.ts');
const GLOBALS = client('portable/browser/globals.ts');
/** The client uses them if the program has installed them. */
const OPTIONAL_PACKAGES = ['@bokuweb/zstd-wasm', '@matrixai/quic', '@types/node', 'lz4-napi', 'snappy'];

/** Shortens the code, but keeps its names and lines, so that stacks stay readable. */
const COMPACT = {
  minify: {
    compress: { keepNames: { function: true, class: true } },
    mangle: false,
    codegen: { removeWhitespace: false },
  },
};

/** Swaps modules, except for the replacement's own import of the original. */
const replacing = (replacements: Readonly<Record<string, string>>): Plugin => ({
  name: 'replacing',
  resolveId(source, importer) {
    const replacement = replacements[source.startsWith('.') ? join(importer ?? '', '..', source) : source];
    return replacement === importer ? null : replacement;
  },
});

/** A program's bundler may convert the output to CommonJS, which has no `import.meta`. */
const eitherModuleSystem: Plugin = {
  name: 'either-module-system',
  renderChunk: (code) => code.replaceAll('import.meta.url', '(import.meta.url ?? __filename)'),
};

/** Returns the entry's exports, and the folders of the bundled packages. */
async function bundle(options: BuildOptions): Promise<{ exports: string[]; packages: string[] }> {
  const { output } = await build({ input: { index: client('index.ts') }, tsconfig: false, ...options });
  const modules = output.flatMap((chunk) => (chunk.type === 'chunk' ? chunk.moduleIds : []));
  return {
    exports: output[0].exports,
    packages: modules.flatMap((id) => /^.*node_modules[\\/](@[^\\/]+[\\/])?[^\\/]+/.exec(id)?.[0] ?? []),
  };
}

function licenseOf(path: string): string {
  const { name, version, license } = JSON.parse(read(path, 'package.json'));
  const file = readdirSync(path).find((one) => /^licen[cs]e/i.test(one));
  return `${name} ${version} (${license})\n\n${file === undefined ? '' : read(path, file)}`;
}

/** Bundles the declarations that the entry's exports reach. */
async function writeTypes(): Promise<void> {
  const compilerOptions = {
    rootDir: join(root, 'src'),
    noCheck: true,
    typeRoots: [join(root, 'node_modules', '@types')],
  };
  write(
    'tsconfig.json',
    JSON.stringify({ extends: join(root, 'tsconfig.build.json'), compilerOptions, include: [client('index.ts')] }),
  );
  await build({
    input: client('index.ts'),
    checks: { bundlerTimings: false },
    platform: 'node',
    external: /^[^./]/,
    plugins: [dts({ dtsOnly: true, tsconfig: join(folder, 'tsconfig.json') })],
    experimental: { attachDebugInfo: 'none' },
    output: { file: join(folder, 'index.d.ts') },
  });
  write('index.d.mts', "export * from './index.js';\n");
}

try {
  const checksum = { [client('checksum.ts')]: client('portable/checksum.ts') };
  const forNode: BuildOptions = {
    platform: 'node',
    external: [...OPTIONAL_PACKAGES, 'bufferutil', 'utf-8-validate'],
    plugins: [replacing({ ...checksum, [CODECS]: client('portable/compression.ts') })],
    transform: { target: 'node20' },
    experimental: { attachDebugInfo: 'none' },
  };
  const node = await bundle({
    ...forNode,
    output: { dir: join(folder, 'node'), format: 'cjs', dynamicImportInCjs: false, comments: false, ...COMPACT },
  });
  // A bundler cannot turn `require` of a built-in module into an import, so it gets a build that has imports.
  await bundle({
    ...forNode,
    plugins: [forNode.plugins, eitherModuleSystem],
    output: {
      dir: join(folder, 'module'),
      format: 'esm',
      entryFileNames: '[name].mjs',
      chunkFileNames: '[name].mjs',
      comments: { jsdoc: false },
      ...COMPACT,
    },
  });
  const browser = await bundle({
    platform: 'browser',
    plugins: [
      replacing({
        ...checksum,
        ...Object.fromEntries(
          ['crypto', 'fs', 'fs/promises', 'path', 'util'].map((name) => [`node:${name}`, BUILTINS]),
        ),
        [CODECS]: client('portable/codecs.ts'),
        [client('consumer/callback-scope.ts')]: client('portable/browser/callback-scope.ts'),
        [client('network/transports.ts')]: client('portable/browser/transports.ts'),
      }),
    ],
    transform: {
      target: 'es2022',
      inject: { Buffer: ['buffer', 'Buffer'], process: [GLOBALS, 'process'], setImmediate: [GLOBALS, 'setImmediate'] },
    },
    onwarn(warning) {
      // Such as an import of a built-in module that has no replacement.
      throw new Error(warning.message);
    },
    output: { file: join(folder, 'browser.mjs'), format: 'esm', minify: true, keepNames: true },
  });
  // One copy of the classes serves both module systems, so `instanceof` holds in a program that mixes them.
  write(
    'index.mjs',
    `import client from './node/index.js';\n\nexport const { ${node.exports.join(', ')} } = client;\n`,
  );
  await writeTypes();
  write(
    'THIRD-PARTY-LICENSES',
    [...new Set([...node.packages, ...browser.packages])].sort().map(licenseOf).join('\n\n'),
  );
  cpSync(join(root, 'LICENSE'), join(folder, 'LICENSE'));
  // This package has no manual, so links into it become plain text.
  write(
    'README.md',
    read(root, 'docs', 'guides', 'client-package.md').replace(/\[([^\]]+)\]\((?!https?:|#)[^)]+\)/g, '$1'),
  );
  const ranges = { ...manifest.devDependencies, ...manifest.dependencies, ...manifest.optionalDependencies };
  const types = './index.d.ts';
  const packed = {
    name: 'callboard-client',
    version: manifest.version,
    description: 'The client of the Callboard message broker, for Node and browsers.',
    license: manifest.license,
    engines: manifest.engines,
    type: 'commonjs',
    main: './node/index.js',
    types,
    exports: {
      '.': {
        types: { import: './index.d.mts', default: types },
        browser: './browser.mjs',
        module: './module/index.mjs',
        import: './index.mjs',
        default: './node/index.js',
      },
      './browser': { types: './index.d.mts', default: './browser.mjs' },
      './package.json': './package.json',
    },
    files: ['node', 'module', 'browser.mjs', 'index.mjs', 'index.d.ts', 'index.d.mts', 'THIRD-PARTY-LICENSES'],
    peerDependencies: Object.fromEntries(
      OPTIONAL_PACKAGES.map((name) => [name, name === '@types/node' ? '*' : ranges[name]]),
    ),
    peerDependenciesMeta: Object.fromEntries(OPTIONAL_PACKAGES.map((name) => [name, { optional: true }])),
  };
  write('package.json', `${JSON.stringify(packed, null, 2)}\n`);
  execFileSync('npm', ['pack', folder, '--loglevel=warn', ...process.argv.slice(2)], { stdio: 'inherit' });
} finally {
  rmSync(folder, { recursive: true, force: true });
}
