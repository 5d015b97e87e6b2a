# pgorbit with the distribution's full build of PostgreSQL. docs/guide/containers.md explains it.
#
# BASE is a Debian or Ubuntu image whose package sources have postgresql-$POSTGRES. Their Node is
# too old, so it is taken from the image NODE.
ARG BASE=debian:13-slim
ARG NODE=node:26-trixie-slim

FROM ${NODE} AS build
WORKDIR /source
COPY package.json package-lock.json .npmrc ./
RUN npm ci --ignore-scripts
COPY . .
# The programs are bundled with all packages but koffi. The embedded PostgreSQL is left out.
RUN node scripts/build.mjs \
 && mkdir /opt/pgorbit \
 && cp -r --parents bin dist schema package.json LICENSE node_modules/koffi node_modules/@koromix /opt/pgorbit \
 && if [ -e /usr/local/LICENSE ]; then cp /usr/local/LICENSE /opt/pgorbit/NODE-LICENSE; fi \
 && chmod -R a+rX,go-w /opt/pgorbit

FROM ${BASE}
ARG DEBIAN_FRONTEND=noninteractive
ARG POSTGRES=17
# Further packages, such as postgresql-17-pgvector.
ARG PACKAGES=
# The user's number is fixed, because the files on the volumes outlive the image.
RUN groupadd --system --gid 999 postgres \
 && useradd --system --uid 999 --gid 999 --home-dir /var/lib/postgresql postgres \
 && mkdir -p /etc/postgresql-common \
 && echo 'create_main_cluster = false' >/etc/postgresql-common/createcluster.conf \
 && apt-get update \
 && apt-get install -y --no-install-recommends ca-certificates libatomic1 postgresql-${POSTGRES} zstd ${PACKAGES} \
 && rm -rf /var/lib/apt/lists/* /etc/ssl/private/ssl-cert-snakeoil.key \
 && install -d -o postgres -g postgres /var/lib/pgorbit /var/lib/pgorbit-tokens /var/lib/pgorbit-backups \
 && install -d /etc/pgorbit \
 && ln -s /opt/pgorbit/bin/pgorbit /usr/local/bin/pgorbit
COPY --from=build /usr/local/bin/node /usr/local/bin/
COPY --from=build /opt/pgorbit /opt/pgorbit

# By itself, this Node trusts only its built-in certificate authorities.
ENV PGORBIT_HOME=/var/lib/pgorbit LANG=C.UTF-8 NODE_EXTRA_CA_CERTS=/etc/ssl/certs/ca-certificates.crt
USER 999:999
VOLUME /var/lib/pgorbit
EXPOSE 5433 6432 6433 6434 7400
STOPSIGNAL SIGTERM
HEALTHCHECK --interval=15s --timeout=10s --start-period=60s CMD ["pgorbit", "agent", "--check"]
CMD ["pgorbit", "agent", "--container"]
