/** The releases of Node that pgorbit runs on. bin/pgorbit and package.json repeat the oldest. */
const [MAJOR, MINOR] = [26, 4];

export const REQUIRED_NODE = `Node ${MAJOR}.${MINOR} or later`;

/** @param version such as `26.4.0`, or the output of `node --version` */
export function isSupportedNode(version: string): boolean {
  const [major = 0, minor = 0] = version.replace(/^v/, '').split('.').map(Number);
  return major > MAJOR || (major === MAJOR && minor >= MINOR);
}
