/** `callboard completion`: prints a script for a shell, which then calls this command for the candidates of each word. */
import { Argument, type Command, Option } from 'commander';
import { printable } from '../../base/printable.ts';
import { type Client, connect } from '../../client/client.ts';
import { CallboardError } from '../../client/errors.ts';
import { livenessOf } from '../../model/metadata/live-settings.ts';
import { TOPIC_SETTING_NAMES } from '../../model/topics/topic.ts';
import { type CommandContext, command, globalsOf } from '../command.ts';
import { credentialsOf } from '../credentials.ts';
import { CommandError } from '../exit.ts';
import { readProfiles } from '../profiles.ts';

const SCRIPTS = {
  // macOS has bash 3.2, which lacks mapfile and compopt.
  bash: `_callboard() {
  local word
  COMPREPLY=()
  while IFS= read -r word; do COMPREPLY+=("$word"); done < <(callboard completion bash --line "\${COMP_LINE:0:COMP_POINT}" 2>/dev/null)
  [[ \${COMPREPLY[0]} == *= ]] && compopt -o nospace 2>/dev/null
  return 0
}
complete -o default -F _callboard callboard`,
  zsh: `_callboard() {
  local -a found=(\${(f)"$(callboard completion zsh --line "\${words[1,CURRENT]}" 2>/dev/null)"})
  if (( $#found )); then compadd -S '' -- \${(M)found:#*=}; compadd -- \${found:#*=}; else _files; fi
}
compdef _callboard callboard`,
  fish: `complete -c callboard -a '(callboard completion fish --line (commandline -cp) 2>/dev/null)'`,
};

/** A shell waits for the names, so a node that is slow or absent gives none. */
const LOOKUP_MS_MAX = 1_000;
/** A shell would insert other characters without quoting them. */
const SAFE_WORD = /^[\w.@%+=:/-]+$/;

export function completionCommand(context: CommandContext): Command {
  const self = command('completion', 'Print the script that completes commands, options and names in a shell.', [
    'eval "$(callboard completion bash)"',
    'source <(callboard completion zsh)',
    'callboard completion fish | source',
  ])
    .addArgument(new Argument('<shell>').choices(Object.keys(SCRIPTS)))
    .addOption(new Option('--line <text>').hideHelp());
  return self.action(async (shell: keyof typeof SCRIPTS, { line }: { line?: string }) => {
    const lines = line === undefined ? [SCRIPTS[shell]] : await complete(self.parent as Command, line, context);
    context.console.output.write(lines.map((one) => `${one}\n`).join(''));
  });
}

async function complete(root: Command, line: string, context: CommandContext): Promise<string[]> {
  const words = line.trimStart().split(/\s+/).slice(1);
  const partial = words.pop() ?? '';
  const options = [...root.options];
  let target = root;
  let operands = 0;
  let pending: Option | undefined;
  for (const word of words) {
    // The connection options of the line decide which node is asked for names.
    if (pending !== undefined && root.options.includes(pending)) root.setOptionValue(pending.attributeName(), word);
    if (pending !== undefined) pending = undefined;
    else if (word.startsWith('-')) pending = options.find(({ long, required }) => long === word && required);
    else {
      const next = target.commands.find((one) => one.name() === word || one.aliases().includes(word));
      if (next === undefined) operands++;
      else options.push(...next.options);
      target = next ?? target;
    }
  }
  const candidates = async (): Promise<readonly string[]> => {
    if (pending !== undefined) return valuesOf(pending, target, context);
    if (partial.startsWith('-')) return [...options.flatMap(({ long }) => long ?? []), '--help'];
    return target.commands.length > 0
      ? target.commands.map((one) => one.name())
      : operandsOf(target, operands, context);
  };
  return [...new Set(await candidates())]
    .filter((one) => one.startsWith(partial) && SAFE_WORD.test(printable(one)))
    .sort();
}

function valuesOf(option: Option, target: Command, context: CommandContext): Promise<string[]> | readonly string[] {
  const name = option.attributeName();
  if (name === 'profile') return profileNames(context);
  if (name === 'set' && target.parent?.name() === 'topic') return TOPIC_SETTING_NAMES.map((one) => `${one}=`);
  return option.argChoices ?? namesOf(name, target, context);
}

function operandsOf(target: Command, index: number, context: CommandContext): Promise<string[]> | readonly string[] {
  const last = target.registeredArguments.at(-1);
  const argument = target.registeredArguments[index] ?? (last?.variadic ? last : undefined);
  const family = target.parent?.name() ?? '';
  if (argument === undefined || ['create', 'save'].includes(target.name())) return [];
  if (family === 'profile') return profileNames(context);
  if (family === 'config')
    return context.dependencies.settings
      .map(({ key }) => key)
      .filter((key) => target.name() === 'get' || livenessOf(key) !== 'restart');
  return argument.argChoices ?? namesOf(/^names?$/.test(argument.name()) ? family : argument.name(), target, context);
}

const profileNames = ({ console }: CommandContext): string[] => [...readProfiles(console.environment).saved.keys()];

const LISTS: Readonly<Record<string, (client: Client, signal: AbortSignal) => Promise<string[]>>> = {
  topic: async (client, signal) => (await client.admin().listTopics({ signal })).map(({ name }) => name),
  group: async (client, signal) => (await client.admin().listGroups({ signal })).map(({ group }) => group),
  queue: async (client, signal) =>
    (await client.call({ call: 'queueDefinitions' }, { signal })).definitions.map(({ name }) => name),
  dlq: async (client, signal) =>
    (await client.admin().listTopics({ signal })).flatMap(({ name }) => /^(.+)\.dlq$/.exec(name)?.[1] ?? []),
  user: async (client, signal) => (await client.access().users({ signal })).map(({ name }) => name),
};

async function namesOf(kind: string, target: Command, context: CommandContext): Promise<string[]> {
  const list = LISTS[kind.replace(/s$/, '')];
  if (list === undefined) return [];
  const signal = AbortSignal.timeout(LOOKUP_MS_MAX);
  let client: Client | undefined;
  try {
    const { servers } = globalsOf(target, context);
    client = await connect({ ...credentialsOf(target, context.console), servers, clientId: 'callboard-cli', signal });
    return await list(client, signal);
  } catch (error) {
    if (error instanceof CallboardError || error instanceof CommandError) return [];
    throw error;
  } finally {
    await client?.close();
  }
}
