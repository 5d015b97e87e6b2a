name: Bug report
description: pgorbit fails, or does not do what the manual says.
labels: [bug]
body:
  - type: markdown
    attributes:
      value: |
        Issues are public. Report a vulnerability privately instead, as `SECURITY.md` describes.

        可以用中文填写。安全漏洞请按 `SECURITY.md` 私下报告，不要提交在这里。
  - type: textarea
    id: problem
    attributes:
      label: What happened, and what did you expect?
      description: Include the commands that led to it, and their output. `PGORBIT_DEBUG=1` adds the stack to an error.
    validations:
      required: true
  - type: textarea
    id: version
    attributes:
      label: Version
      description: The output of `pgorbit version`, your Linux distribution, and how you installed pgorbit.
      render: text
    validations:
      required: true
  - type: textarea
    id: report
    attributes:
      label: The file from `pgorbit doctor --report report.json`
      description: >-
        Run this on a host of the cluster soon after the problem, and drag the file here.
        It has the status, the manifest, the recent events and the end of each log, without
        passwords, keys or the text of queries. Addresses, some messages of your applications, and the
        names of hosts, roles, databases and files remain, so **read it before you attach it**.
        If you can't make or share the file, say so.
    validations:
      required: true
