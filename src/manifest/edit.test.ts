import * as fc from 'fast-check';
import { describe, expect, it } from 'vitest';
import type { ClusterSpec, Role } from '../model/spec.ts';
import { demoManifest } from './demo.ts';
import {
  addHost,
  addMember,
  removeHost,
  removeMember,
  setEngine,
  setRole,
  setSetting,
} from './edit.ts';
import { loadManifest } from './load.ts';
import { codeOf } from '../system/testing/fixtures.ts';
import { memberSpec } from '../decide/group/testing/build.ts';

/** Loads a manifest, with a check that accepts all settings. */
function specOf(text: string): ClusterSpec {
  const loaded = loadManifest(text, {
    file: 'm',
    baseDir: '/',
    checkSetting: () => ({ ok: true }),
  });
  if (!loaded.ok)
    throw new Error(`${loaded.errors.map((e) => `${e.line}: ${e.message}`).join('\n')}\n${text}`);
  return loaded.spec;
}

const demo = demoManifest({ volumePath: './volume' });

describe('edits of the demo manifest', () => {
  it('add one line for a member, and change nothing else', () => {
    const text = addMember(
      demo,
      'main',
      memberSpec('n4', { host: 'h2', role: 'replica', port: null }),
    );
    expect(text).toBe(`${demo}      n4: { host: h2, role: replica }\n`);
    expect(removeMember(text, 'main', 'n4')).toBe(demo);
  });

  it('write a requested port', () => {
    expect(
      addMember(demo, 'main', memberSpec('n4', { host: 'h2', role: 'replica', port: 5433 })),
    ).toContain('      n4: { host: h2, role: replica, port: 5433 }\n');
  });

  it("write a member's own storage", () => {
    const own = { host: 'h2', role: 'standby', port: null, source: null, rate: null } as const;
    expect(
      addMember(demo, 'main', {
        ...own,
        name: 'n4',
        volume: null,
        path: null,
        source: 'n2',
        rate: 50 * 1024 ** 2,
      }),
    ).toContain('      n4: { host: h2, role: standby, source: n2, rate: 50MB }\n');
    expect(addMember(demo, 'main', { ...own, name: 'n4', volume: 'far', path: null })).toContain(
      '      n4: { host: h2, role: standby, volume: far }\n',
    );
    expect(
      addMember(demo, 'main', { ...own, name: 'n4', volume: null, path: '/srv/a, b: #c' }),
    ).toContain('      n4: { host: h2, role: standby, path: "/srv/a, b: #c" }\n');
  });

  it('replace a role and a setting', () => {
    expect(setRole(demo, 'main', 'n2', 'standby')).toBe(
      demo.replace('n2: { host: h2, role: replica }', 'n2: { host: h2, role: standby }'),
    );
    expect(setSetting(demo, 'main', 'Shared_Buffers', '1GB')).toBe(demo.replace('128MB', '1GB'));
    expect(setSetting(demo, 'main', 'work_mem', '8MB')).toBe(
      demo.replace('128MB\n', '128MB\n      work_mem: 8MB\n'),
    );
    expect(setSetting(demo, 'main', 'shared_buffers', null)).toBe(
      demo.replace('shared_buffers: 128MB', '{}'),
    );
    expect(setSetting(demo, 'main', 'work_mem', null)).toBe(demo);
  });

  it('refuse missing groups and members, and names that are already used', () => {
    expect(codeOf(() => setRole(demo, 'other', 'n1', 'replica'))).toBe('no-such-group');
    expect(codeOf(() => removeMember(demo, 'main', 'n9'))).toBe('no-such-member');
    expect(codeOf(() => removeMember(demo, 'main', 'constructor'))).toBe('no-such-member');
    expect(
      codeOf(() =>
        addMember(demo, 'main', memberSpec('n1', { host: 'h1', role: 'replica', port: null })),
      ),
    ).toBe('usage');
    expect(codeOf(() => setRole('a: [', 'main', 'n1', 'replica'))).toBe('manifest-invalid');
  });

  it('refuse to change a group that is an alias, and to remove an anchor that is used', () => {
    const text = 'groups:\n  a: &g { members: { a1: &r replica, a2: *r } }\n  b: *g\n';
    expect(codeOf(() => setSetting(text, 'b', 'x', '2'))).toBe('manifest-invalid');
    expect(codeOf(() => removeMember(text, 'a', 'a1'))).toBe('manifest-invalid');
  });

  it('refuse to change text that an alias repeats', () => {
    const text =
      'groups:\n  a: { settings: &s { x: 1 }, members: { a1: primary } }\n  b: { settings: *s, members: { b1: primary } }\n';
    expect(codeOf(() => setSetting(text, 'a', 'x', '2'))).toBe('manifest-invalid');
    expect(codeOf(() => setSetting(text, 'b', 'x', '2'))).toBe('manifest-invalid');
    expect(
      codeOf(() =>
        setSetting(
          'groups:\n  a: &g { settings: {}, members: { a1: rw } }\n  b: *g\n',
          'a',
          'x',
          '2',
        ),
      ),
    ).toBe('manifest-invalid');
  });
});

// ---------------------------------------------------------------- any layout

const RUNS = 100;

interface Layout {
  flowGroup: boolean;
  members: ('short' | 'flow' | 'block' | 'quoted' | 'bare')[];
  flowMembers: boolean;
  settings: 'none' | 'empty' | 'null' | 'block' | 'flow';
  comments: boolean;
  eol: string;
  indent: number;
  lastNewline: boolean;
  settingsLast: boolean;
}

const layouts: fc.Arbitrary<Layout> = fc.record({
  flowGroup: fc.boolean(),
  members: fc.array(fc.constantFrom('short', 'flow', 'block', 'quoted', 'bare'), {
    minLength: 1,
    maxLength: 4,
  }),
  flowMembers: fc.boolean(),
  settings: fc.constantFrom('none', 'empty', 'null', 'block', 'flow'),
  comments: fc.boolean(),
  eol: fc.constantFrom('\n', '\r\n'),
  indent: fc.constantFrom(1, 2, 3, 4),
  lastNewline: fc.boolean(),
  settingsLast: fc.boolean(),
});

const role = (i: number): string => (i === 0 ? 'primary' : 'replica');

const flowMember = (style: string, i: number): string =>
  style === 'short'
    ? role(i)
    : style === 'bare'
      ? i === 0
        ? 'rw'
        : '{}'
      : style === 'quoted'
        ? `{ "role": '${role(i)}', host: h1, }`
        : `{ host: h1, role: ${role(i)} }`;

/**
 * Writes a manifest in the given layout. The member n1 is the primary, the others are replicas.
 * `settings`, if present, contains a and b.
 */
function write(l: Layout): string {
  const lines: string[] = [];
  const put = (depth: number, line: string): void => {
    if (l.comments) lines.push(`${' '.repeat(depth * l.indent)}# before ${lines.length}`, '');
    lines.push(
      `${' '.repeat(depth * l.indent)}${line}${l.comments ? ` # beside ${lines.length}` : ''}`,
    );
  };
  put(0, 'cluster: shop');
  put(0, 'hosts: { h1: 127.0.0.1 }');
  put(0, 'volumes: { main: ./v }');
  put(0, 'groups:');
  if (l.flowGroup) {
    const settings = {
      none: '',
      empty: ', settings: {}',
      null: '',
      block: ', settings: { a: 1, b: "x, y" }',
      flow: ', settings: {a: 1,b: x}',
    }[l.settings];
    put(
      1,
      `main: { volume: main, members: { ${l.members.map((s, i) => `n${i + 1}: ${flowMember(s, i)}`).join(', ')} }${settings} }`,
    );
  } else {
    put(1, 'main:');
    put(2, 'volume: main');
    const settings = (): void => {
      if (l.settings === 'empty') put(2, 'settings: {}');
      if (l.settings === 'null') put(2, 'settings:');
      if (l.settings === 'flow') put(2, 'settings: { a: 1, b: off }');
      if (l.settings !== 'block') return;
      put(2, 'settings:');
      put(3, 'a: "1 # no comment"');
      put(3, 'b: 0640');
    };
    if (!l.settingsLast) settings();
    if (l.flowMembers)
      put(
        2,
        `members: { ${l.members.map((s, i) => `n${i + 1}: ${flowMember(s, i)}`).join(', ')}, }`,
      );
    else {
      put(2, 'members:');
      l.members.forEach((style, i) => {
        if (style !== 'block') return put(3, `n${i + 1}: ${flowMember(style, i)}`);
        put(3, `n${i + 1}:`);
        if (i === 0) put(4, 'role: primary');
        put(4, 'host: h1');
        return undefined;
      });
    }
    if (l.settingsLast) settings();
  }
  return lines.join(l.eol) + (l.lastNewline ? l.eol : '');
}

/**
 * The lines of `before` that are missing in `after`. Both texts must have their lines in the same
 * order.
 */
function lost(before: string, after: string): string[] {
  const rest = after.split(/\r?\n/);
  return before.split(/\r?\n/).filter((line) => {
    const at = rest.indexOf(line);
    if (at >= 0) rest.splice(0, at + 1);
    return at < 0;
  });
}

const comments = (text: string): string[] =>
  text.split(/\r?\n/).filter((line) => line.trim().startsWith('#'));

describe('edits of manifests in any layout', () => {
  const values = fc.oneof(
    fc.constantFrom(
      '1GB',
      'on',
      'true',
      'null',
      '~',
      '0640',
      '0o17',
      '1e3',
      '',
      ' ',
      'a, b',
      '{x}',
      '"q"',
      "it's",
      '# no',
      'a: b',
      '- a',
      '%m [%p] ',
      '*',
      '&a',
      '!t',
      '---',
      '中文',
      '\\',
      '.5',
      '-1',
      '0x1F',
      'yes ',
    ),
    fc.string({ maxLength: 12 }).filter((s) => !/\p{Cc}/u.test(s)),
  );

  it('change only the setting that is set or removed', async () => {
    await fc.assert(
      fc.property(
        layouts,
        fc.constantFrom('a', 'b', 'B', 'work_mem'),
        fc.option(values),
        (layout, name, value) => {
          const text = write(layout);
          const expected = specOf(text);
          if (value === null) delete expected.groups['main']!.settings[name.toLowerCase()];
          else expected.groups['main']!.settings[name.toLowerCase()] = value;
          const edited = setSetting(text, 'main', name, value);
          expect(specOf(edited)).toEqual(expected);
          expect(lost(text, edited).length).toBeLessThanOrEqual(1);
          expect(comments(edited)).toEqual(comments(text));
        },
      ),
      { numRuns: RUNS },
    );
  });

  it('change only the member that is added, and removing it restores the text', async () => {
    await fc.assert(
      fc.property(
        layouts,
        fc.constantFrom<Role>('replica', 'standby', 'logger'),
        fc.option(fc.integer({ min: 1024, max: 65535 })),
        (layout, wanted, port) => {
          const text = write(layout);
          const expected = specOf(text);
          const member = memberSpec('new-1', { host: 'h1', role: wanted, port });
          expected.groups['main']!.members['new-1'] = member;
          const edited = addMember(text, 'main', member);
          expect(specOf(edited)).toEqual(expected);
          expect(lost(text, edited).length).toBeLessThanOrEqual(
            layout.flowGroup || layout.flowMembers ? 1 : 0,
          );
          const back = removeMember(edited, 'main', 'new-1');
          // If the last line had no newline, it gets one when a line is added after it.
          expect(back.trimEnd()).toBe(text.trimEnd());
          expect(specOf(back)).toEqual(specOf(text));
        },
      ),
      { numRuns: RUNS },
    );
  });

  it('change only the member that is removed', async () => {
    await fc.assert(
      fc.property(
        layouts.filter((l) => l.members.length > 1),
        fc.nat(),
        (layout, pick) => {
          const text = write(layout);
          const name = `n${2 + (pick % (layout.members.length - 1))}`;
          const expected = specOf(text);
          delete expected.groups['main']!.members[name];
          expect(specOf(removeMember(text, 'main', name))).toEqual(expected);
        },
      ),
      { numRuns: RUNS },
    );
  });

  it('change only the role that is set', async () => {
    await fc.assert(
      fc.property(
        layouts.filter((l) => l.members.length > 1),
        fc.nat(),
        fc.constantFrom<Role>('replica', 'standby', 'logger'),
        (layout, pick, wanted) => {
          const text = write(layout);
          const name = `n${2 + (pick % (layout.members.length - 1))}`;
          const expected = specOf(text);
          expected.groups['main']!.members[name]!.role = wanted;
          const edited = setRole(text, 'main', name, wanted);
          expect(specOf(edited)).toEqual(expected);
          expect(lost(text, edited).length).toBeLessThanOrEqual(1);
        },
      ),
      { numRuns: RUNS },
    );
  });
});

describe('edits of the hosts', () => {
  const text = 'cluster: c # mine\nhosts:\n  # in the cellar\n  h1: 10.0.0.1\n\ngroups: {}\n';

  it('add a line, and remove it again', () => {
    const more = addHost(text, { name: 'h2', address: 'fd00::2', port: null });
    expect(more).toBe(text.replace('h1: 10.0.0.1\n', 'h1: 10.0.0.1\n  h2: "fd00::2"\n'));
    expect(removeHost(more, 'h2')).toBe(text);
    expect(
      addHost('hosts: { h1: 10.0.0.1 }\n', { name: 'h2', address: 'db2.example.org', port: 7401 }),
    ).toBe('hosts: { h1: 10.0.0.1, h2: { address: db2.example.org, port: 7401 } }\n');
  });

  const h2 = { name: 'h2', address: '127.0.0.2', port: null };

  it('leave members that name no host where they are, in any layout', async () => {
    await fc.assert(
      fc.property(layouts, (layout) => {
        const before = write(layout);
        const edited = addHost(before, h2);
        const spec = specOf(before);
        expect(specOf(edited)).toEqual({ ...spec, hosts: { ...spec.hosts, h2 } });
        expect(comments(edited)).toEqual(comments(before));
      }),
      { numRuns: RUNS },
    );
  });

  it('name the host of coordinators, and of members that an alias repeats', () => {
    const before = `cluster: shop
hosts: { h1: 127.0.0.1 }
groups:
  gtm:
    storage: local
    sharding: { datanodes: [dn1], coordinators: { co1: { port: 6000 } } }
    members: { g1: &first primary }
  dn1:
    storage: local
    members:
      n1: *first
      n2: &more
        role: replica
      n3: *more
      n4: { <<: *more, port: 6001 }
`;
    expect(specOf(addHost(before, h2)).groups).toEqual(specOf(before).groups);
  });

  it('refuse a name that is already used, and one that is missing', () => {
    expect(codeOf(() => addHost(text, { name: 'h1', address: '10.0.0.2', port: null }))).toBe(
      'usage',
    );
    expect(codeOf(() => removeHost(text, 'h2'))).toBe('no-such-host');
    expect(
      codeOf(() => addHost('groups: {}\n', { name: 'h1', address: '10.0.0.2', port: null })),
    ).toBe('manifest-invalid');
  });
});

describe('setEngine', () => {
  it.each([
    ['engine: { version: 15 } # old\n', null, 'engine: { version: 18 } # old\n'],
    ['engine:\n  bin: /old # here\n  version: 15\n', null, 'engine:\n  version: 18\n'],
    ['engine:\n  bin: /old # here\n', '/n w', 'engine:\n  bin: /n w # here\n  version: 18\n'],
    ['cluster: a # name\n', '/new', 'cluster: a # name\nengine:\n  version: 18\n  bin: /new\n'],
    [
      'x-e: &e { version: 15 }\nengine: *e\n',
      null,
      'x-e:\n  version: 15\nengine:\n  version: 18\n',
    ],
  ])('%j with bin %j', (text, bin, edited) => {
    expect(setEngine(text, { kind: 'postgres', version: 18, bin })).toBe(edited);
  });
});
