/** Parses a page of the manual into the steps that the runner takes. runner.ts describes the comments. */

export interface Block {
  /** The line of the opening fence. */
  readonly line: number;
  readonly language: string;
  readonly code: string;
}

export interface Run extends Block {
  readonly kind: 'run';
  /** The text that a background block prints once it is ready. Null for a block that runs to its end. */
  readonly background: string | null;
  readonly fails: boolean;
  readonly needs: readonly string[];
}

export type Step =
  | Run
  | (Block & { readonly kind: 'file'; readonly name: string })
  | (Block & { readonly kind: 'settings'; readonly environment: Readonly<Record<string, string>> })
  | (Block & { readonly kind: 'run by'; readonly test: string })
  | (Block & { readonly kind: 'fragment' | 'not run' })
  /** `of` is the line of the block that ran before. */
  | (Block & { readonly kind: 'output'; readonly of: number })
  /** `of` is the line of the background block. */
  | { readonly kind: 'stop'; readonly line: number; readonly of: number };

export interface Problem {
  readonly line: number;
  readonly message: string;
}

export interface Page {
  readonly path: string;
  readonly text: string;
  /** Extra flags of the page's node. Null if the page starts its own nodes. */
  readonly nodeFlags: string | null;
  readonly steps: readonly Step[];
  readonly problems: readonly Problem[];
}

interface Comment {
  readonly line: number;
  readonly name: string;
  readonly value: string;
}

/** The languages that each comment accepts. An empty list accepts all. */
const LANGUAGES: Readonly<Record<string, readonly string[]>> = {
  file: [],
  'not run': [],
  'run by': [],
  needs: ['sh', 'js', 'ts'],
  background: ['sh', 'js', 'ts'],
  fails: ['sh', 'js', 'ts'],
  fragment: ['js', 'ts'],
  continue: ['js', 'ts'],
  output: ['text', 'json'],
  settings: ['yaml'],
};
const NEED_A_VALUE = ['file', 'not run', 'run by', 'needs', 'node'];
/** Comments can be combined only within one of these sets. */
const COMBINATIONS = [
  ['needs', 'background'],
  ['needs', 'fails'],
  ['settings', 'file'],
  ['settings', 'run by'],
];

export const isProgram = (language: string): boolean => ['js', 'ts'].includes(language);

/** Yields the fenced blocks, the comments that fill a line, and null for every other line that is not blank. */
function* scan(text: string, problems: Problem[]): Generator<Block | Comment | null> {
  const lines = text.split('\n');
  for (let index = 0; index < lines.length; index++) {
    const [line, source] = [index + 1, lines[index] ?? ''];
    const [, indent = '', fence, language = ''] = /^( *)(`{3,})([^`\s]*)[^`]*$/.exec(source) ?? [];
    if (fence !== undefined) {
      index = lines.findIndex((one, at) => at >= line && one.trim() === fence);
      if (index < 0) return void problems.push({ line, message: 'the block has no closing fence' });
      const code = lines
        .slice(line, index)
        .map((one) => `${one.startsWith(indent) ? one.slice(indent.length) : one}\n`);
      yield { line, language, code: code.join('') };
    } else if (/^\s*<!--.*-->\s*$/.test(source)) {
      for (const [, name = '', value = ''] of source.matchAll(/<!--\s*([^:]*?)\s*(?::\s*(.*?)\s*)?-->/g))
        yield { line, name, value };
    } else if (source.trim() !== '') yield null;
  }
}

class Parser {
  readonly steps: Step[] = [];
  readonly problems: Problem[] = [];
  nodeFlags: string | null = '';
  #pending: Comment[] = [];
  #running: Run[] = [];
  #previous: number | null = null;

  comment(comment: Comment): void {
    const { line, name, value } = comment;
    if (NEED_A_VALUE.includes(name) && value === '') this.#refuse(line, `"${name}" needs a value after a colon`);
    else if (name === 'node') this.nodeFlags = value === 'none' ? null : value;
    else if (name === 'stop') this.#stop(comment);
    else if (Object.hasOwn(LANGUAGES, name)) this.#pending.push(comment);
    // Other comments mark generated text, as `<!-- bench:kafka -->` does. A misspelled one is likely to be a plain word.
    else if (/^[a-z ]+$/.test(name) && name !== 'bench')
      this.#refuse(line, `unknown comment "${name}"; expected node, stop, ${Object.keys(LANGUAGES).join(', ')}`);
  }

  prose(): void {
    for (const { line, name } of this.#pending.splice(0)) this.#refuse(line, `"${name}" must be followed by a block`);
  }

  block(block: Block): void {
    const comments = new Map(this.#pending.splice(0).map(({ name, value }) => [name, value]));
    const names = [...comments.keys()];
    const misplaced = names.find((name) => LANGUAGES[name]?.length && !LANGUAGES[name].includes(block.language));
    if (misplaced !== undefined)
      this.#refuse(block.line, `"${misplaced}" needs a block of ${LANGUAGES[misplaced]?.join(' or ')}`);
    else if (names.length > 1 && !COMBINATIONS.some((set) => names.every((name) => set.includes(name))))
      this.#refuse(block.line, `these comments cannot be combined: ${names.join(', ')}`);
    else this.#add(block, comments);
  }

  #add(block: Block, comments: ReadonlyMap<string, string>): void {
    const words = (name: string): string[] => comments.get(name)?.match(/\S+/g) ?? [];
    const [name, test] = [comments.get('file'), comments.get('run by')];
    if (comments.has('settings')) {
      const environment = Object.fromEntries(words('settings').map((pair) => pair.split(/=(.*)/)));
      this.steps.push({ ...block, kind: 'settings', environment });
      if (comments.size === 1) return;
    }
    if (name !== undefined) this.steps.push({ ...block, kind: 'file', name });
    else if (test !== undefined) this.steps.push({ ...block, kind: 'run by', test });
    else if (comments.has('not run')) this.steps.push({ ...block, kind: 'not run' });
    else if (comments.has('fragment')) this.steps.push({ ...block, kind: 'fragment' });
    else if (comments.has('continue')) this.#continue(block);
    else if (comments.has('output')) {
      if (this.#previous === null) this.#refuse(block.line, 'no block has run before this output');
      else this.steps.push({ ...block, kind: 'output', of: this.#previous });
    } else if (block.language === 'sh' || isProgram(block.language)) {
      const background = comments.get('background') ?? null;
      const run: Run = { ...block, kind: 'run', background, fails: comments.has('fails'), needs: words('needs') };
      this.steps.push(run);
      this.#previous = run.line;
      if (background !== null) this.#running.push(run);
    } else if (block.language !== 'text')
      this.#refuse(block.line, `a block of "${block.language}" needs a comment, such as file, settings or not run`);
  }

  #continue(block: Block): void {
    const index = this.steps.findLastIndex(
      (step) => (step.kind === 'run' || step.kind === 'file') && isProgram(step.language),
    );
    const program = this.steps[index];
    if (program === undefined || program.kind === 'stop') {
      this.#refuse(block.line, 'there is no program to continue');
      return;
    }
    const language = block.language === 'ts' ? 'ts' : program.language;
    this.steps[index] = { ...program, language, code: program.code + block.code };
    if (program.kind === 'run') this.#previous = program.line;
  }

  #stop({ line, value }: Comment): void {
    const run = this.#running.findLast(({ code }) => code.includes(value));
    if (run === undefined) this.#refuse(line, `no background block is running${value && ` that contains "${value}"`}`);
    else this.steps.push({ kind: 'stop', line, of: run.line });
    this.#running = this.#running.filter((one) => one !== run);
  }

  #refuse(line: number, message: string): void {
    this.problems.push({ line, message });
  }
}

export function parsePage(path: string, text: string): Page {
  const parser = new Parser();
  for (const item of scan(text, parser.problems)) {
    if (item === null) parser.prose();
    else if ('code' in item) parser.block(item);
    else parser.comment(item);
  }
  parser.prose();
  return { path, text, nodeFlags: parser.nodeFlags, steps: parser.steps, problems: parser.problems };
}

/** Returns the expected lines that `output` lacks. `…` matches anything, and runs of spaces are equal. */
export function missingLines(expected: string, output: string): string[] {
  const squeeze = (text: string): string[] => text.split('\n').map((line) => line.trim().replace(/\s+/g, ' '));
  const lines = squeeze(output);
  return squeeze(expected).filter((line) => {
    const pattern = new RegExp(
      line
        .split(/ ?… ?/)
        .map((part) => part.replace(/[\\^$.*+?()[\]{}|]/g, '\\$&'))
        .join('.*'),
    );
    return !lines.some((one) => pattern.test(one));
  });
}
