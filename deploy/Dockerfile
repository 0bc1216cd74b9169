# From the repository root: docker build -f deploy/Dockerfile -t callboard .
FROM node:24-bookworm-slim AS build
WORKDIR /app
COPY package.json package-lock.json ./
COPY bin bin
RUN npm ci
COPY . .
RUN npm run build && npm prune --omit=dev --ignore-scripts

FROM node:24-bookworm-slim
WORKDIR /app
COPY --from=build /app/package.json ./
COPY --from=build /app/node_modules node_modules
COPY --from=build /app/bin bin
COPY --from=build /app/dist dist
RUN ln -s /app/bin/callboard.js /usr/local/bin/callboard && install -d -o node -g node /data
USER 1000:1000
# The node refuses these addresses unless authentication is enabled or CALLBOARD_INSECURE is true.
ENV CALLBOARD_DATA=/data
ENV CALLBOARD_NATIVE_HOST=0.0.0.0
ENV CALLBOARD_KAFKA_HOST=0.0.0.0
ENV CALLBOARD_MQTT_HOST=0.0.0.0
ENV CALLBOARD_AMQP_HOST=0.0.0.0
ENV CALLBOARD_ROCKETMQ_HOST=0.0.0.0
ENV CALLBOARD_ADMIN_HOST=0.0.0.0
ENV CALLBOARD_CLUSTER_HOST=0.0.0.0
VOLUME /data
EXPOSE 1883 5672 7625 7626 7680 9092 9876 15672
HEALTHCHECK --interval=10s --start-period=60s \
  CMD ["node", "-e", "fetch('http://127.0.0.1:7680/health/ready').then(({ ok }) => process.exit(ok ? 0 : 1))"]
ENTRYPOINT ["callboard"]
CMD ["start"]
