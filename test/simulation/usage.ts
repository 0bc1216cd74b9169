/** Help and command-line errors of the simulation's scripts. */

export function showHelp(usage: string): never {
  console.log(usage);
  process.exit(0);
}

export function refuse(message: string): never {
  console.error(`${message}\n--help lists the options.`);
  process.exit(2);
}

/** Turns an exception from reading the options into a usage error. */
export function orRefuse<T>(read: () => T): T {
  try {
    return read();
  } catch (error) {
    return refuse((error as Error).message);
  }
}

export function checkCounts(options: Readonly<Record<string, string | undefined>>): void {
  for (const [name, text] of Object.entries(options))
    if (text !== undefined && !/^[1-9]\d{0,8}$/.test(text))
      refuse(`--${name} is "${text}"; expected a whole number from 1 to 999999999`);
}
