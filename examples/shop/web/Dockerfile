FROM postgres:17
COPY --from=busybox:musl /bin/busybox /usr/local/bin/
COPY index.cgi /www/cgi-bin/
RUN chmod 755 /www/cgi-bin/index.cgi && echo ok >/www/health
USER nobody
STOPSIGNAL SIGTERM
ENTRYPOINT ["busybox", "httpd", "-f", "-p", "8080", "-h", "/www"]
