# From the repository root: docker build -f deploy/Dockerfile -t callboard .
FROM node:26-bookworm-slim AS build
WORKDIR /app
COPY package.json package-lock.json ./
COPY bin bin
RUN npm ci
COPY . .
RUN npm run build && npm prune --omit=dev --ignore-scripts && rm -r bin/tools

FROM node:26-bookworm-slim
WORKDIR /app
COPY --from=build /app/package.json ./
COPY --from=build /app/node_modules node_modules
COPY --from=build /app/bin bin
COPY --from=build /app/dist dist
COPY --from=build /app/docs docs
RUN ln -s /app/bin/callboard.js /usr/local/bin/callboard && install -d -o node -g node /data
USER 1000:1000
ENV CALLBOARD_DATA=/data
# The node refuses this address unless authentication is enabled or CALLBOARD_INSECURE is true.
ENV CALLBOARD_HOST=0.0.0.0
VOLUME /data
EXPOSE 1883 5672 7625 7626 7680 8081 9092 9876 15672
HEALTHCHECK --interval=10s --timeout=10s --start-period=60s CMD ["callboard", "health"]
ENTRYPOINT ["callboard"]
CMD ["start"]
